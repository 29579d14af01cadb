//go:build unix

package diskspace

import (
	"errors"
	"fmt"
	"syscall"
)

// Of returns the usage of the file system that has a directory.
func Of(dir string) (Usage, error) {
	var fs syscall.Statfs_t
	var info syscall.Stat_t
	err := errors.Join(syscall.Statfs(dir, &fs), syscall.Stat(dir, &info))
	block := blockBytes(&fs)
	return Usage{Device: fmt.Sprint(info.Dev), Size: int64((fs.Blocks - fs.Bfree + fs.Bavail) * block), Free: int64(fs.Bavail * block)}, err
}
