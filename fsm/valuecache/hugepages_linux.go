package valuecache

import (
	"os"

	"golang.org/x/sys/unix"
)

const (
	// minHugeBytes is the size from which a cache uses huge pages. A small cache would occupy them
	// without filling them.
	minHugeBytes = 128 << 20
	// maxPageBytes is the largest ordinary page whose huge pages are small enough. With 16 or 64 KiB, they have 32 or
	// 512 MiB, and the memory plan counts only the chunks that are in use.
	maxPageBytes = 4 << 10
)

// useHugePages turns transparent huge pages on or off. With small pages, nearly every lookup in gigabytes
// of memory also misses the TLB.
func useHugePages(memory []byte, on bool) {
	advice := unix.MADV_NOHUGEPAGE
	if on && os.Getpagesize() <= maxPageBytes {
		advice = unix.MADV_HUGEPAGE
	}
	if len(memory) >= minHugeBytes {
		_ = unix.Madvise(memory, advice) // fails if the kernel has none
	}
}
