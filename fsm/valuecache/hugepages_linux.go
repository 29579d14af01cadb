package valuecache

import "golang.org/x/sys/unix"

// minHugeBytes is the size from which a cache uses huge pages. A small cache would occupy them
// without filling them.
const minHugeBytes = 128 << 20

// useHugePages asks for transparent huge pages. With small pages, nearly every lookup in gigabytes
// of memory also misses the TLB.
func useHugePages(memory []byte) {
	if len(memory) >= minHugeBytes {
		_ = unix.Madvise(memory, unix.MADV_HUGEPAGE) // fails if the kernel has none
	}
}
