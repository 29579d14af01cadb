package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// Replace replaces the content of a file: after a crash the file has either the old or the new
// content. unfinished is the path, in the same directory, to which the new content is written
// first.
func Replace(path, unfinished string, b []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(unfinished, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(unfinished)) // the disk may be full
	}
	if err := os.Rename(unfinished, path); err != nil {
		return err
	}
	return Sync(filepath.Dir(path))
}

// Sync makes the content of a file durable, or the entries of a directory. It does nothing on Windows,
// which syncs no directories.
func Sync(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
