package wasi

import "golang.org/x/sys/unix"

// mapMemory returns zeroes that take no memory until they are written to.
func mapMemory(size int) ([]byte, error) {
	data, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, err
	}
	// With huge pages, one written byte would take 2 MiB. The call fails if the kernel has none.
	_ = unix.Madvise(data, unix.MADV_NOHUGEPAGE)
	return data, nil
}

func unmapMemory(data []byte) error { return unix.Munmap(data) }
