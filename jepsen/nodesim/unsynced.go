package nodesim

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// sectorBytes is how much a disk writes atomically.
const sectorBytes = 512

// unsyncedFile has what it takes to undo the writes since a file's last sync.
type unsyncedFile struct {
	file        *os.File    // follows renames, and prevents the reuse of the inode
	info        fs.FileInfo // identifies the file
	syncedBytes int64
	dirtyBytes  int      // written, and not yet passed to the disk's queue
	overwritten []extent // what the writes have replaced, oldest first
}

type extent struct {
	offset  int64
	content []byte
}

func openUnsynced(path string) (*unsyncedFile, error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &unsyncedFile{file: file, info: info, syncedBytes: info.Size()}, nil
}

// lose undoes all writes, or only those of random sectors. It reports whether the file has changed.
func (f *unsyncedFile) lose(rng *rand.Rand) (changed bool, err error) {
	written, err := io.ReadAll(f.file)
	if err != nil {
		return false, err
	}
	size := f.syncedBytes
	left := make([]byte, max(size, int64(len(written))))
	copy(left[:size], written)
	for _, e := range slices.Backward(f.overwritten) {
		copy(left[e.offset:], e.content)
	}
	if rng.IntN(2) == 0 {
		size += rng.Int64N(int64(len(left)) - size + 1)
		for at := 0; at < len(written); at += sectorBytes {
			if rng.IntN(2) == 0 {
				copy(left[at:], written[at:min(at+sectorBytes, len(written))])
			}
		}
	}
	_, err = f.file.WriteAt(left[:size], 0)
	return !bytes.Equal(left[:size], written), errors.Join(err, f.file.Truncate(size))
}

// findUnsynced returns the index of a file in unsynced, or -1. The caller holds mu.
func (d *Disk) findUnsynced(path string) int {
	info, err := os.Stat(path)
	return slices.IndexFunc(d.unsynced, func(f *unsyncedFile) bool { return err == nil && os.SameFile(f.info, info) })
}

// moveUnsynced tracks the copies of a directory's unsynced files, because a kill syncs nothing. The caller holds mu.
func (d *Disk) moveUnsynced(original string) error {
	var copies []*unsyncedFile
	err := fs.WalkDir(os.DirFS(original), ".", func(name string, _ fs.DirEntry, err error) error {
		i := d.findUnsynced(filepath.Join(original, name))
		if err != nil || i < 0 {
			return err
		}
		f, err := openUnsynced(filepath.Join(d.dir(), name))
		if err == nil {
			f.syncedBytes, f.overwritten = d.unsynced[i].syncedBytes, slices.Clone(d.unsynced[i].overwritten)
			copies = append(copies, f)
		}
		return err
	})
	for _, f := range d.unsynced {
		err = errors.Join(err, f.file.Close())
	}
	d.unsynced = copies
	return err
}

// loseUnsynced is the effect of a power cut. No process may run.
func (d *Disk) loseUnsynced(rng *rand.Rand) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.unsynced {
		changed, err := f.lose(rng)
		if err := errors.Join(err, f.file.Close()); err != nil {
			return err
		}
		if changed {
			d.node.c.noteFault("%s loses unsynced data of %s", d.node, f.info.Name())
		}
	}
	d.unsynced = nil
	return nil
}

// StallSyncs lets no sync of some files end for a while, so that a crash can interrupt them.
func (d *Disk) StallSyncs(files Files, length time.Duration) {
	d.node.c.noteFault("syncs of *%s on %s stall for %v", files, d.node, length)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stalls[files] = time.Now().Add(length)
}

func (m mount) BeforeWrite(path string, offset int64, bytes int) {
	if m.process.dead.Load() {
		return
	}
	if err := m.disk.recordWrite(path, offset, int64(bytes)); !errors.Is(err, fs.ErrNotExist) { // a fault may have deleted the file
		m.disk.node.c.Must(err)
	}
}

func (d *Disk) recordWrite(path string, offset, length int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := d.findUnsynced(path)
	if i < 0 {
		f, err := openUnsynced(path)
		if err != nil {
			return err
		}
		i = len(d.unsynced)
		d.unsynced = append(d.unsynced, f)
	}
	f := d.unsynced[i]
	f.dirtyBytes += int(length)
	if offset >= f.syncedBytes {
		return nil
	}
	old := make([]byte, min(length, f.syncedBytes-offset))
	_, err := f.file.ReadAt(old, offset)
	f.overwritten = append(f.overwritten, extent{offset, old})
	return err
}

// takeDirtyBytes returns how much a sync of a file must write.
func (d *Disk) takeDirtyBytes(path string) (bytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := d.findUnsynced(path); i >= 0 {
		bytes, d.unsynced[i].dirtyBytes = d.unsynced[i].dirtyBytes, 0
	}
	return bytes
}

func (m mount) SyncFile(path string, sync func() error) error {
	d := m.disk
	files := Files(filepath.Ext(path))
	d.mu.Lock()
	stallEnd := d.stalls[files]
	d.mu.Unlock()
	if !m.process.dead.Load() {
		time.Sleep(time.Until(stallEnd))
	}
	if bytes := d.takeDirtyBytes(path); bytes > 0 {
		took := m.request(bytes)
		if files == Journal || files == Tables {
			time.Sleep(took)
		}
	}
	if err := sync(); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	i := d.findUnsynced(path) // never a file of a dead process
	if i < 0 {
		return nil
	}
	err := d.unsynced[i].file.Close()
	d.unsynced = slices.Delete(d.unsynced, i, i+1)
	return err
}
