package server

// In a build with cgo, Pebble allocates blocks with malloc. By default, glibc keeps much of that
// memory after it is freed: each thread's arena stays at its own peak, with blocks of up to 32 MiB.
// That wastes about 300 MiB in an overloaded node with 1 GiB. So the program uses one arena, and
// maps large blocks separately. This needs a constructor, because Go starts threads before main.

/*
#include <malloc.h>

#ifdef __GLIBC__
__attribute__((constructor)) static void limit_malloc(void) {
	mallopt(M_ARENA_MAX, 1);
	mallopt(M_MMAP_THRESHOLD, 128 << 10); // the initial value; setting it keeps it from growing
}
#endif
*/
import "C"
