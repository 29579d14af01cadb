package lua

import "golang.org/x/sys/unix"

// avoidHugePages keeps one written byte from taking 2 MiB on a host where huge pages are always on.
func avoidHugePages(all []byte) {
	_ = unix.Madvise(all, unix.MADV_NOHUGEPAGE) // fails if the kernel has none
}
