package diskspace

import (
	"path/filepath"

	"golang.org/x/sys/windows"
)

// Of returns the usage of the file system that has a directory.
func Of(dir string) (Usage, error) {
	path, err := filepath.Abs(dir)
	if err != nil {
		return Usage{}, err
	}
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return Usage{}, err
	}
	var free, size uint64
	err = windows.GetDiskFreeSpaceEx(name, &free, &size, nil)
	return Usage{Device: filepath.VolumeName(path), Size: int64(size), Free: int64(free)}, err
}
