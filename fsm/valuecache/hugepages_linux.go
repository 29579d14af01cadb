package valuecache

import "golang.org/x/sys/unix"

// minHugeBytes is the size from which a cache uses huge pages. A small cache would occupy them
// without filling them.
const minHugeBytes = 128 << 20

// useHugePages turns transparent huge pages on or off. With small pages, nearly every lookup in gigabytes
// of memory also misses the TLB.
func useHugePages(memory []byte, on bool) {
	advice := unix.MADV_NOHUGEPAGE
	if on {
		advice = unix.MADV_HUGEPAGE
	}
	if len(memory) >= minHugeBytes {
		_ = unix.Madvise(memory, advice) // fails if the kernel has none
	}
}
