package pebblefs

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// WriteBack makes SyncTo only start the write-back of a table. Pebble's own files do so only on ext4, and elsewhere sync
// the whole file, which commits the file system's journal each time. Pebble still syncs each table before it uses it.
func WriteBack(fs vfs.FS) vfs.FS { return writeBackFS{fs} }

type writeBackFS struct{ vfs.FS }

func (fs writeBackFS) Unwrap() vfs.FS { return fs.FS }

func (fs writeBackFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") || f.Fd() == vfs.InvalidFd {
		return f, err
	}
	return writeBackFile{f}, nil
}

type writeBackFile struct{ vfs.File }

func (f writeBackFile) SyncTo(length int64) (fullSync bool, err error) {
	return false, startWriteBack(f.Fd(), length)
}
