package blockcache

/*
#include <malloc.h>

static size_t malloc_bytes(void) {
#if __GLIBC__ == 2 && __GLIBC_MINOR__ >= 33
	struct mallinfo2 info = mallinfo2();
	return info.arena + info.hblkhd;
#else
	return 0;
#endif
}
*/
import "C"

// MallocBytes returns how much memory malloc has taken from the system, or 0 if that is unknown.
func MallocBytes() int64 { return int64(C.malloc_bytes()) }
