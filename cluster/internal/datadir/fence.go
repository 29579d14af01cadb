package datadir

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/manykv/manykv/internal/durable"
)

// Fence records durably why no process may serve this directory's data. It uses a file of its own, so that an
// operator can undo it.
func (d *Dir) Fence(reason string) error {
	return durable.Replace(d.Path(fenceFile), d.Path(fenceFile+".new"), []byte(reason+"\n"), 0o600)
}

// Fenced returns the reason that Fence has recorded, or "" if there is none.
func (d *Dir) Fenced() (reason string, err error) {
	text, err := os.ReadFile(d.Path(fenceFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}
