package pebblefs

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/testhook/simhost"
)

// Simulated lets a simulated disk fail the reads and writes of tables, and track the syncs of all files that are appended to.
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
	return &simulatedFile{File: f, name: name, disk: fs.disk}, nil
}

func (fs simulatedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return f, err
	}
	return &simulatedFile{File: f, name: name, disk: fs.disk}, nil
}

type simulatedFile struct {
	vfs.File
	name    string
	disk    simhost.Disk
	written int64
}

func (f *simulatedFile) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.disk.BeforeRead(f.name, offset, len(b)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(b, offset)
}

func (f *simulatedFile) Write(b []byte) (int, error) {
	if strings.HasSuffix(f.name, ".sst") {
		if err := f.disk.BeforeGrow(int64(len(b))); err != nil {
			return 0, err
		}
	}
	f.disk.BeforeWrite(f.name, f.written, len(b))
	n, err := f.File.Write(b)
	f.written += int64(n)
	return n, err
}

func (f *simulatedFile) Sync() error     { return f.disk.SyncFile(f.name, f.File.Sync) }
func (f *simulatedFile) SyncData() error { return f.disk.SyncFile(f.name, f.File.SyncData) }

// SyncTo makes nothing durable. The real one may sync the whole file, and Pebble would then skip a sync that the disk must see.
func (*simulatedFile) SyncTo(int64) (fullSync bool, err error) { return false, nil }
