package memory

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Buffers come in classes, four for each power of two. So a buffer is at most a quarter larger than the size that its
// user has reserved, and a small message never holds the buffer of an earlier, large one.
const (
	minBufferBits, maxBufferBits = 8, 20
	// MaxBuffer is the capacity of the largest buffer that is reused.
	MaxBuffer = 1 << maxBufferBits
)

// buffers has the unused buffers of each class. It holds pointers to their first bytes, because putting a slice into a
// sync.Pool allocates. The garbage collector frees those that are not needed again soon.
var buffers [1 + 4*(maxBufferBits-minBufferBits)]sync.Pool

// classOf returns the smallest class of buffers with room for a size, and their capacity.
func classOf(size int) (class, capacity int) {
	if size <= 1<<minBufferBits {
		return 0, 1 << minBufferBits
	}
	power := bits.Len(uint(size-1)) - 1
	quarters := (size-1)>>(power-2) + 1 // 5 to 8
	return 4*(power-minBufferBits) + quarters - 4, quarters << (power - 2)
}

// Buffer returns an empty slice with at least the given capacity. Its spare capacity may have an earlier user's bytes.
func Buffer(size int) []byte {
	if size > MaxBuffer {
		return make([]byte, 0, size)
	}
	class, capacity := classOf(size)
	if first, ok := buffers[class].Get().(*byte); ok {
		return unsafe.Slice(first, capacity)[:0]
	}
	return make([]byte, 0, capacity)
}

// Recycle lets Buffer reuse b up to its capacity, so nothing may refer to that memory any longer. A user that cannot be
// sure of this leaves b to the garbage collector. Recycle ignores slices whose capacity is not that of a class.
func Recycle(b []byte) {
	if class, capacity := classOf(cap(b)); cap(b) == capacity && capacity <= MaxBuffer {
		spoil(b[:capacity])
		buffers[class].Put(unsafe.SliceData(b))
	}
}

// Move copies b into a buffer with at least the given capacity, and recycles b.
func Move(b []byte, size int) []byte {
	moved := append(Buffer(size), b...)
	Recycle(b)
	return moved
}
