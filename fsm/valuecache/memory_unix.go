//go:build unix

package valuecache

import "golang.org/x/sys/unix"

// allocate returns zeroed memory that Go does not manage.
func allocate(size int) ([]byte, error) {
	memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err == nil {
		useHugePages(memory, true)
	}
	return memory, err
}

func deallocate(memory []byte) error { return unix.Munmap(memory) }

// discard tells the operating system that the contents of some memory are no longer needed. If a chunk
// is smaller than a page, the call would discard its neighbours too.
func discard(memory []byte) {
	if len(memory)%unix.Getpagesize() == 0 {
		_ = unix.Madvise(memory, unix.MADV_DONTNEED) // after a failure, the memory just stays resident
	}
}
