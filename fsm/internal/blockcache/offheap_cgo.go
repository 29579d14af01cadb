//go:build cgo

package blockcache

// OffHeap reports whether Pebble allocates blocks and memtables with C's malloc.
const OffHeap = true
