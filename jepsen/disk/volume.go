//go:build linux

package disk

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// volume is the disk without FUSE: files and names, and what of them is durable.
type volume struct {
	store string
	space space

	mu      sync.RWMutex // guards what follows, and the nodes; taken before file.mu
	nodes   map[uint64]*node
	lastIno uint64 // inode numbers are never reused
	live    *tree
	durable *tree
	journal []op           // operations applied to live but not yet to durable, in order
	pending map[uint64]int // the number of journal entries for each node
}

// node is a file or directory.
type node struct {
	ino  uint64
	file *file // nil: a directory

	mtime, ctime, atime atomic.Int64 // in nanoseconds since 1970

	// The rest is guarded by volume.mu.
	mode     uint32 // including the file type
	uid, gid uint32
	parent   uint64 // the directory of its newest name
	name     string
	lookups  uint64 // references that the kernel holds
	open     int    // open handles
	freed    bool   // its space was released
}

func newVolume(store string, limit int64) *volume {
	v := &volume{
		store: store, space: space{limit: limit}, nodes: map[uint64]*node{}, lastIno: rootIno,
		live: newTree(), durable: newTree(), pending: map[uint64]int{},
	}
	root := &node{ino: rootIno, mode: syscall.S_IFDIR | 0o755}
	root.touch()
	v.nodes[rootIno] = root
	return v
}

// touch updates the modification times.
func (n *node) touch() {
	now := time.Now().UnixNano()
	n.mtime.Store(now)
	n.ctime.Store(now)
}

func (v *volume) get(ino uint64) *node {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.nodes[ino]
}

// path returns the path of ino below the root, or its last one if it was removed.
func (v *volume) path(ino uint64) string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.pathLocked(ino)
}

func (v *volume) pathLocked(ino uint64) string {
	p := ""
	for ino != rootIno {
		n := v.nodes[ino]
		if n == nil {
			break
		}
		p = path.Join(n.name, p)
		ino = n.parent
	}
	return path.Join(".", p)
}

// find looks up a name. The caller holds mu.
func (v *volume) find(dir uint64, name string) (*node, error) {
	e, ok := v.live.dirs[dir][name] // a removed directory has no names
	if !ok {
		return nil, syscall.ENOENT
	}
	return v.nodes[e.ino], nil
}

// checkFree returns an error if a name cannot be created. The caller holds mu.
func (v *volume) checkFree(dir uint64, name string) error {
	if _, ok := v.live.dirs[dir]; !ok {
		return syscall.ENOENT
	}
	if _, err := v.find(dir, name); err == nil {
		return syscall.EEXIST
	}
	return nil
}

// create creates a file or directory.
func (v *volume) create(dir uint64, name string, mode, uid, gid uint32) (*node, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := v.checkFree(dir, name); err != nil {
		return nil, err
	}
	if !v.space.take(blockSize) {
		return nil, syscall.ENOSPC
	}
	v.lastIno++
	n := &node{ino: v.lastIno, mode: mode, uid: uid, gid: gid}
	n.touch()
	n.atime.Store(n.mtime.Load())
	isDir := mode&syscall.S_IFMT == syscall.S_IFDIR
	if !isDir {
		n.file = newFile(v.store, n.ino, &v.space)
	}
	v.nodes[n.ino] = n
	v.do(op{kind: opLink, dir: dir, name: name, ino: n.ino, isDir: isDir})
	return n, nil
}

// link adds a name to a file.
func (v *volume) link(ino, dir uint64, name string) (*node, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	switch {
	case n == nil || v.live.links[ino] == 0:
		return nil, syscall.ENOENT
	case n.file == nil:
		return nil, syscall.EPERM
	}
	if err := v.checkFree(dir, name); err != nil {
		return nil, err
	}
	v.do(op{kind: opLink, dir: dir, name: name, ino: ino})
	return n, nil
}

// remove removes the name of a file or of an empty directory.
func (v *volume) remove(dir uint64, name string, isDir bool) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	n, err := v.find(dir, name)
	switch {
	case err != nil:
		return err
	case isDir && n.file != nil:
		return syscall.ENOTDIR
	case !isDir && n.file == nil:
		return syscall.EISDIR
	case isDir && len(v.live.dirs[n.ino]) > 0:
		return syscall.ENOTEMPTY
	}
	v.do(op{kind: opUnlink, dir: dir, name: name, ino: n.ino, isDir: isDir})
	return nil
}

// rename renames a file or directory, and replaces what has the new name if
// mayReplace is set. The kernel filters out requests that would move a directory
// below itself, and those whose names belong to the same file.
func (v *volume) rename(dir uint64, name string, toDir uint64, toName string, mayReplace bool) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	n, err := v.find(dir, name)
	if err != nil {
		return err
	}
	o := op{kind: opRename, dir: dir, name: name, ino: n.ino, isDir: n.file == nil, toDir: toDir, toName: toName}
	switch old, err := v.find(toDir, toName); {
	case errors.Is(err, syscall.ENOENT) && v.live.dirs[toDir] == nil:
		return err
	case err != nil:
	case !mayReplace:
		return syscall.EEXIST
	case o.isDir && old.file != nil:
		return syscall.ENOTDIR
	case !o.isDir && old.file == nil:
		return syscall.EISDIR
	case o.isDir && len(v.live.dirs[old.ino]) > 0:
		return syscall.ENOTEMPTY
	default:
		o.instead = old.ino
	}
	v.do(o)
	return nil
}

// do applies an operation to the live names and adds it to the journal. The caller
// holds mu.
func (v *volume) do(o op) {
	v.live.apply(&o)
	v.journal = append(v.journal, o)
	for _, ino := range []uint64{o.ino, o.instead} {
		if ino != 0 {
			v.pending[ino]++
			v.nodes[ino].ctime.Store(time.Now().UnixNano())
			v.freeSpace(v.nodes[ino])
		}
	}
	v.nodes[o.dir].touch()
	switch o.kind {
	case opLink:
		v.nodes[o.ino].parent, v.nodes[o.ino].name = o.dir, o.name
	case opRename:
		v.nodes[o.ino].parent, v.nodes[o.ino].name = o.toDir, o.toName
		v.nodes[o.toDir].touch()
	}
}

// syncDir makes all operations durable up to the last one on a directory.
func (v *volume) syncDir(dir uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := len(v.journal)
	for n > 0 && !v.journal[n-1].touches(dir) {
		n--
	}
	return v.commit(n)
}

// commit makes the first n operations of the journal durable. The caller holds mu.
func (v *volume) commit(n int) error {
	done := v.journal[:n]
	for i := range done {
		v.durable.apply(&done[i])
	}
	var errs []error
	for i := range done {
		for _, ino := range []uint64{done[i].ino, done[i].instead} {
			v.pending[ino]--
			if v.pending[ino] <= 0 {
				delete(v.pending, ino)
			}
			errs = append(errs, v.reap(ino))
		}
	}
	v.journal = slices.Clone(v.journal[n:]) // a subslice would keep the old array in memory
	return errors.Join(errs...)
}

// forget drops n of the kernel's references to a node.
func (v *volume) forget(ino, n uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	node := v.nodes[ino]
	if node == nil || ino == rootIno {
		return nil
	}
	node.lookups -= min(n, node.lookups)
	return v.reap(ino)
}

func (v *volume) openFile(n *node) error {
	if err := n.file.open(); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	n.open++
	return nil
}

func (v *volume) closeFile(n *node) error {
	err := n.file.close()
	v.mu.Lock()
	defer v.mu.Unlock()
	n.open--
	v.freeSpace(n)
	return errors.Join(err, v.reap(n.ino))
}

// freeSpace releases a node's space once no program can reach it, even if a power cut
// could bring it back. The caller holds mu.
func (v *volume) freeSpace(n *node) {
	if n.freed || v.live.has(n.ino) || n.open > 0 {
		return
	}
	n.freed = true
	v.space.give(n.bytes())
}

// bytes returns the space that a node uses.
func (n *node) bytes() int64 {
	if n.file == nil {
		return blockSize
	}
	return blockSize + wholeBlocks(n.file.size.Load())
}

// reap deletes a node that no program can reach, now or after a power cut. The caller
// holds mu.
func (v *volume) reap(ino uint64) error {
	n := v.nodes[ino]
	if n == nil || n.lookups > 0 || n.open > 0 || v.pending[ino] > 0 || v.live.has(ino) || v.durable.has(ino) {
		return nil
	}
	delete(v.nodes, ino)
	if n.file == nil {
		return nil
	}
	return n.file.remove()
}

// files are the files with a name that match a valid pattern, see [Fault], in the
// order of their paths.
func (v *volume) files(pattern string) []*node {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.filesLocked(pattern)
}

func (v *volume) filesLocked(pattern string) []*node {
	paths := map[*node]string{}
	var found []*node
	for _, n := range v.nodes {
		if n.file == nil || !v.live.has(n.ino) {
			continue
		}
		if p := v.pathLocked(n.ino); matches(pattern, p) {
			paths[n] = p
			found = append(found, n)
		}
	}
	slices.SortFunc(found, func(a, b *node) int { return cmp.Compare(paths[a], paths[b]) })
	return found
}

// close closes the files that are open. Nobody uses them any more.
func (v *volume) close() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	var errs []error
	for _, n := range v.nodes {
		if n.file != nil {
			n.file.mu.Lock()
			errs = append(errs, n.file.closeFiles())
			n.file.mu.Unlock()
		}
	}
	return errors.Join(errs...)
}
