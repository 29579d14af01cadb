//go:build !linux

package local

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/manykv/manykv/internal/host/filelock"
)

// reservePort locks a temporary file. The file stays, because another process may already have opened it.
func reservePort(port int) (io.Closer, error) {
	f, err := os.OpenFile(filepath.Join(os.TempDir(), fmt.Sprintf("manykv-up-%d.lock", port)), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = filelock.Exclusive(f)
	if errors.Is(err, filelock.ErrLocked) {
		err = errReserved
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
