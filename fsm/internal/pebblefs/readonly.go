package pebblefs

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ReadOnly has no lock files. Pebble would create one, which fails on a disk that is mounted
// read-only.
func ReadOnly(fs vfs.FS) vfs.FS { return readOnlyFS{fs} }

type readOnlyFS struct{ vfs.FS }

func (readOnlyFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
