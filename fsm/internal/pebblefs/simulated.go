package pebblefs

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/simhost"
)

// Simulated lets a simulated disk fail the reads and writes of tables.
func Simulated(fs vfs.FS, disk simhost.Disk) vfs.FS { return simulatedFS{fs, disk} }

type simulatedFS struct {
	vfs.FS
	disk simhost.Disk
}

func (fs simulatedFS) Unwrap() vfs.FS { return fs.FS }

func (fs simulatedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return simulatedFile{f, name, fs.disk}, nil
}

func (fs simulatedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return simulatedFile{f, name, fs.disk}, nil
}

type simulatedFile struct {
	vfs.File
	name string
	disk simhost.Disk
}

func (f simulatedFile) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.disk.BeforeRead(f.name, offset, len(b)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(b, offset)
}

func (f simulatedFile) Write(b []byte) (int, error) {
	if err := f.disk.BeforeGrow(int64(len(b))); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}
