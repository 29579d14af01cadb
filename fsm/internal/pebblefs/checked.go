package pebblefs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// largeBlockBytes is the size from which Checked verifies a block. Pebble's search takes less than
// a second for smaller ones.
const largeBlockBytes = 32 << 10

// Checked reports a truncated table, a bad sector or a large block with a wrong checksum as corrupt.
// Pebble verifies blocks too, but searches for the flipped bit before it reports one, which takes minutes
// for a block of megabytes. No wrapper above Checked may change the reads: each large one of Pebble
// is a single block, which ends with its checksum.
func Checked(fs vfs.FS) vfs.FS { return checkedFS{fs} }

type checkedFS struct{ vfs.FS }

func (fs checkedFS) Unwrap() vfs.FS { return fs.FS }

func (fs checkedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return checkedFile{f}, nil
}

// CheckedFile is Checked for a table that is already open.
func CheckedFile(f vfs.File) vfs.File { return checkedFile{File: f} }

type checkedFile struct{ vfs.File }

func (f checkedFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if errors.Is(err, syscall.EIO) { // a bad sector fails every time
		n, err = f.File.ReadAt(b, offset)
	}
	switch {
	case errors.Is(err, syscall.EIO):
		return n, fmt.Errorf("%w: the block at offset %d is unreadable: %w", pebble.ErrCorruption, offset, err)
	case n < len(b) && errors.Is(err, io.EOF):
		return n, fmt.Errorf("%w: the file ends within the block at offset %d", pebble.ErrCorruption, offset)
	case err == nil && n >= largeBlockBytes && checksum(b[:n-4]) != binary.LittleEndian.Uint32(b[n-4:]):
		return n, fmt.Errorf("%w: checksum mismatch in the block at offset %d", pebble.ErrCorruption, offset)
	}
	return n, err
}
