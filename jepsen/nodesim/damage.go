package nodesim

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
)

// Files selects files of a data directory by the end of their names.
type Files string

// The files that a disk can damage.
const (
	Tables   Files = ".sst"
	Journal  Files = ".wal"
	AllFiles Files = "" // both; only for FailReads
)

// readFault makes a range of some files unreadable.
type readFault struct {
	suffix   string
	from, to int64
}

func (f *readFault) hits(path string, offset int64, bytes int) bool {
	return strings.HasSuffix(path, f.suffix) && offset < f.to && offset+int64(bytes) > f.from
}

// FailReads makes all reads of some files fail with EIO, until heal is called.
func (d *Disk) FailReads(files Files) (heal func()) {
	return d.addReadFault(&readFault{string(files), 0, math.MaxInt64})
}

// FailSectors makes the same range of all such files unreadable, even of new ones, until heal is called.
func (d *Disk) FailSectors(files Files, from, to int64) (heal func()) {
	return d.addReadFault(&readFault{string(files), from, to})
}

// FailSector makes a random place in one of the files unreadable, until heal is called. It does
// nothing if there is no such file.
func (d *Disk) FailSector(files Files, rng *rand.Rand) (heal func()) {
	path, offset, _ := d.choosePlace(files, rng)
	if path == "" {
		return func() {}
	}
	// The data directory may move, and a staged copy of a shard has tables with the same names as the store's.
	suffix := filepath.Join(filepath.Base(filepath.Dir(path)), filepath.Base(path))
	return d.addReadFault(&readFault{suffix, offset, offset + 1})
}

func (d *Disk) addReadFault(f *readFault) (heal func()) {
	what := fmt.Sprintf("reads of *%s on %s", f.suffix, d.node)
	if f.to < math.MaxInt64 {
		what += fmt.Sprintf(" at offset %d", f.from)
	}
	d.node.c.noteFault("%s fail", what)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readFaults[f] = struct{}{}
	return func() {
		d.node.c.noteFault("%s work again", what)
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.readFaults, f)
	}
}

// FlipBit changes a random bit in one of the files, and reports whether there was such a file. The
// node may not notice before Cluster.Check.
func (d *Disk) FlipBit(files Files, rng *rand.Rand) bool {
	path, offset, old := d.choosePlace(files, rng)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	d.node.c.Must(err)
	_, err = f.WriteAt([]byte{old ^ 1<<rng.IntN(8)}, offset)
	d.node.c.Must(errors.Join(err, f.Close()))
	d.node.c.noteFault("a bit flips on %s, in %s at offset %d", d.node, filepath.Base(path), offset)
	return true
}

// choosePlace returns a written byte of one of the files, or an empty path.
func (d *Disk) choosePlace(files Files, rng *rand.Rand) (path string, offset int64, value byte) {
	paths, err := filepath.Glob(filepath.Join(d.Dir(), "*", "*"+string(files)))
	d.node.c.Must(err)
	for _, i := range rng.Perm(len(paths)) {
		content, _ := os.ReadFile(paths[i]) // the node may have just deleted it
		content = bytes.TrimRight(content, "\x00")
		if len(content) > 0 {
			at := rng.IntN(len(content))
			return paths[i], int64(at), content[at]
		}
	}
	return "", 0, 0
}
