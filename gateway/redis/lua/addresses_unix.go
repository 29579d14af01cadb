//go:build unix

package lua

import "golang.org/x/sys/unix"

// reserveAddresses returns zeros that take no memory until they are used.
func reserveAddresses(size int) ([]byte, error) {
	all, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE|unix.MAP_NORESERVE)
	if err != nil {
		return nil, err
	}
	avoidHugePages(all)
	return all, nil
}

func releaseAddresses(all []byte) { _ = unix.Munmap(all) }
