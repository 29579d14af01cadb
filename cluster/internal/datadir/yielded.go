package datadir

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/manykv/manykv/internal/host/durable"
)

// MarkYielded records durably why no process may serve this directory's data. It uses a file of its own, so that an
// operator can undo it.
func (d *Dir) MarkYielded(reason string) error {
	return durable.Replace(d.Path(yieldedFile), d.Path(yieldedFile+".new"), []byte(reason+"\n"), 0o600)
}

// Yielded returns the reason that MarkYielded has recorded, or "" if there is none.
func (d *Dir) Yielded() (reason string, err error) {
	text, err := os.ReadFile(d.Path(yieldedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}
