package space

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
)

// reserve is a file that only takes space. Its contents don't matter, so it is never synced.
type reserve struct {
	path string
	size int64
}

func openReserve(path string) (reserve, error) {
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return reserve{path: path}, nil
	case err != nil:
		return reserve{}, err
	default:
		return reserve{path, info.Size()}, nil
	}
}

// resize changes the file's size. After an error, size is what the file has.
func (r *reserve) resize(size int64) error {
	f, err := os.OpenFile(r.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if size < r.size {
		err = f.Truncate(size)
	} else if err = allocate(f, size); errors.Is(err, errors.ErrUnsupported) {
		_, err = io.CopyN(io.NewOffsetWriter(f, r.size), rand.Reader, size-r.size) // zeros would be compressed
	}
	if info, err := f.Stat(); err == nil {
		r.size = info.Size()
	}
	return errors.Join(err, f.Close())
}
