package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/manykv/manykv/internal/host/durable"
)

// writePair writes the key first, because a certificate without its key looks complete but is not.
func writePair(dir, name string, pair *signed) error {
	if err := writeNew(filepath.Join(dir, name+keySuffix), pair.key, keyMode); err != nil {
		return err
	}
	return writeNew(filepath.Join(dir, name+certSuffix), pair.cert, certMode)
}

// writeNew never follows or replaces an existing file (O_EXCL), even if it was created after the
// caller's check. It creates the file's directory if necessary.
func writeNew(file string, content []byte, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(file), dirMode); err != nil {
		return fmt.Errorf("pki: %w", err)
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return fmt.Errorf("pki: %w", err)
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		// A partial file would block the next attempt.
		return fmt.Errorf("pki: write %s: %w", file, errors.Join(err, os.Remove(file)))
	}
	return nil
}

// replaceFile replaces a file atomically: readers find the old content or the new one, even after a
// crash.
func replaceFile(file string, content []byte, mode os.FileMode) error {
	next := file + ".new"
	if err := os.Remove(next); err != nil && !errors.Is(err, fs.ErrNotExist) { // left by a crash
		return fmt.Errorf("pki: %w", err)
	}
	if err := writeNew(next, content, mode); err != nil {
		return err
	}
	if err := os.Rename(next, file); err != nil {
		return fmt.Errorf("pki: %w", err)
	}
	return durable.Sync(filepath.Dir(file))
}

// mustNotExist returns an error if dir has one of the files.
func mustNotExist(dir string, names ...string) error {
	for _, name := range names {
		file := filepath.Join(dir, name)
		switch _, err := os.Lstat(file); {
		case err == nil:
			return fmt.Errorf("pki: %s: %w, and is never overwritten", file, fs.ErrExist)
		case !errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("pki: %w", err)
		}
	}
	return nil
}
