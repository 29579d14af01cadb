package space

import (
	"os"
	"syscall"
)

// allocate gives a file disk blocks up to a size, without writing them.
func allocate(f *os.File, size int64) error { return syscall.Fallocate(int(f.Fd()), 0, 0, size) }
