package filelock

import (
	"errors"
	"os"
)

// ErrLocked means that the file is locked through another open file. Errors of other kinds mean that the file
// system has no locks, or that they failed.
var ErrLocked = errors.New("locked")

// Exclusive locks a file unless it is locked.
func Exclusive(f *os.File) error { return lock(f, true) }

// Shared locks a file unless it is locked exclusively.
func Shared(f *os.File) error { return lock(f, false) }
