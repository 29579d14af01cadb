package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/manykv/manykv/cmd/internal/transfer"
)

// folder stores backups as files in a directory.
type folder string

// leftoverAge is the age from which on an incomplete file must belong to a killed backup.
const leftoverAge = 24 * time.Hour

func (f folder) create(_ context.Context, name string) (target, error) {
	if _, isSegment := parseArchiveName(name); !isSegment { // too frequent to read the directory for each
		f.removeLeftovers()
	}
	part, err := transfer.OpenPart(filepath.Join(string(f), name), os.O_CREATE, 0o600) // private: it has all values
	if err != nil {
		return nil, err
	}
	if err := part.Truncate(0); err != nil { // a killed backup may have left content
		return nil, errors.Join(err, part.Close())
	}
	return file{part}, nil
}

// removeLeftovers removes incomplete files of killed backups, which would fill the disk. Errors do
// not prevent a new backup.
func (f folder) removeLeftovers() {
	entries, _ := os.ReadDir(string(f))
	for _, e := range entries {
		name, part := strings.CutSuffix(e.Name(), transfer.PartSuffix)
		info, err := e.Info()
		if part && (namePattern.MatchString(name) || archivePattern.MatchString(name)) && err == nil && time.Since(info.ModTime()) > leftoverAge {
			_ = os.Remove(filepath.Join(string(f), e.Name()))
		}
	}
}

// file is a backup that is being written to a file.
type file struct{ *transfer.Part }

func (f file) Commit(context.Context) error { return f.Complete() }

func (f file) Abort() {
	_ = os.Remove(f.Name()) // an incomplete backup is useless
	_ = f.Close()
}

func (f folder) open(_ context.Context, name string) (*stored, error) {
	in, err := os.Open(filepath.Join(string(f), name))
	if err != nil {
		return nil, err
	}
	info, err := in.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a file", in.Name())
	}
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	from := func(_ context.Context, offset int64) (io.ReadCloser, error) {
		return io.NopCloser(io.NewSectionReader(in, offset, info.Size()-offset)), nil
	}
	return &stored{size: info.Size(), from: from, close: func() { _ = in.Close() }}, nil // it is only read
}

func (f folder) list(context.Context, string) (names []string, err error) {
	entries, err := os.ReadDir(string(f))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

func (f folder) remove(_ context.Context, name string) error {
	return os.Remove(filepath.Join(string(f), name))
}

func (folder) close() {}
