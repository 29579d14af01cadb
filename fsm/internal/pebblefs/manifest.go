package pebblefs

import (
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// SyncedManifest makes the name of a new manifest durable at once. Pebble 2.1 syncs the directory only
// after it has also created the marker that names the manifest. A power cut in between could keep the
// marker and lose the manifest, and the store would not open (cockroachdb/pebble#5825).
func SyncedManifest(fs vfs.FS) vfs.FS { return manifestFS{fs} }

type manifestFS struct{ vfs.FS }

func (fs manifestFS) Unwrap() vfs.FS { return fs.FS }

func (fs manifestFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasPrefix(fs.PathBase(name), "MANIFEST-") {
		return f, err
	}
	if err := SyncDir(fs, fs.PathDir(name)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &manifestFile{File: f}, nil
}

// manifestFile refuses writes after a failed sync. That sync may have left a hole, and a record
// after a hole counts as damage (VerifyManifest).
type manifestFile struct {
	vfs.File
	syncErr error
}

func (f *manifestFile) Write(b []byte) (int, error) {
	if f.syncErr != nil {
		return 0, f.syncErr
	}
	return f.File.Write(b)
}

func (f *manifestFile) Sync() error {
	if f.syncErr == nil {
		f.syncErr = f.File.Sync()
	}
	return f.syncErr
}

// SyncDir makes the names in a directory durable.
func SyncDir(fs vfs.FS, path string) error {
	dir, err := fs.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
