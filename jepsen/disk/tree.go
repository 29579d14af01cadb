//go:build linux

package disk

import "maps"

const (
	// rootIno is the inode number that FUSE prescribes for the root.
	rootIno = 1
	// Cookies are positions at which reading a directory resumes. The first two belong
	// to "." and "..".
	dotCookie, dotDotCookie, firstCookie = 1, 2, 3
)

// tree holds all names, either the live or the durable ones.
type tree struct {
	dirs   map[uint64]map[string]entry
	links  map[uint64]int // the number of names of each file or directory; the root has none
	cookie uint64         // cookie for the next entry
}

// entry is one name in a directory. Cookies increase from entry to entry, so that a
// reader that resumes after one misses nothing.
type entry struct {
	ino    uint64
	cookie uint64
}

func newTree() *tree {
	return &tree{dirs: map[uint64]map[string]entry{rootIno: {}}, links: map[uint64]int{}, cookie: firstCookie}
}

func (t *tree) clone() *tree {
	dirs := make(map[uint64]map[string]entry, len(t.dirs))
	for ino, names := range t.dirs {
		dirs[ino] = maps.Clone(names)
	}
	return &tree{dirs: dirs, links: maps.Clone(t.links), cookie: t.cookie}
}

// has reports whether ino has a name, or is the root.
func (t *tree) has(ino uint64) bool { return ino == rootIno || t.links[ino] > 0 }

// op is an operation on names. It is applied to the live names immediately, and to the
// durable ones later or never.
type op struct {
	kind    opKind
	dir     uint64
	name    string
	ino     uint64 // the file or directory that is linked, unlinked or renamed
	isDir   bool   // ino is a directory
	toDir   uint64 // opRename only
	toName  string
	instead uint64 // what ino replaces at toName, or 0
}

type opKind uint8

const (
	opLink   opKind = iota + 1 // create, mkdir, link
	opUnlink                   // unlink, rmdir
	opRename
)

// touches reports whether syncing dir makes the operation durable.
func (o *op) touches(dir uint64) bool {
	return o.dir == dir || o.kind == opRename && o.toDir == dir
}

// apply does no checks: the operation passed them when it was first applied.
func (t *tree) apply(o *op) {
	switch o.kind {
	case opLink:
		t.put(o.dir, o.name, o.ino)
		t.links[o.ino]++
		if o.isDir {
			t.dirs[o.ino] = map[string]entry{}
		}
	case opUnlink:
		delete(t.dirs[o.dir], o.name)
		t.unlink(o.ino)
	case opRename:
		delete(t.dirs[o.dir], o.name)
		if o.instead != 0 {
			t.unlink(o.instead)
		}
		t.put(o.toDir, o.toName, o.ino)
	}
}

func (t *tree) put(dir uint64, name string, ino uint64) {
	t.dirs[dir][name] = entry{ino: ino, cookie: t.cookie}
	t.cookie++
}

func (t *tree) unlink(ino uint64) {
	t.links[ino]--
	if t.links[ino] == 0 {
		delete(t.links, ino)
		delete(t.dirs, ino)
	}
}
