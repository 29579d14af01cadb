package pebblefs

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// BeforeTables calls before whenever a table is about to be created. Pebble holds no lock then, so
// it may block.
func BeforeTables(fs vfs.FS, before func(forFlush bool)) vfs.FS { return &beforeFS{fs, before} }

type beforeFS struct {
	vfs.FS
	before func(forFlush bool)
}

func (fs *beforeFS) Unwrap() vfs.FS { return fs.FS }

func (fs *beforeFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		fs.before(category == flushCategory)
	}
	return fs.FS.Create(name, category)
}
