package memory

import "testing"

func TestBuffersFitTheirSize(t *testing.T) {
	lastClass, lastCapacity := classOf(0)
	for size := range MaxBuffer + 1 {
		class, capacity := classOf(size)
		if capacity < size || capacity > max(size+size/4, 1<<minBufferBits) {
			t.Fatalf("a capacity of %d for %d bytes, want up to a quarter more", capacity, size)
		}
		if (class == lastClass) != (capacity == lastCapacity) || class < lastClass || class >= len(buffers) {
			t.Fatalf("class %d has %d bytes, and class %d has %d", lastClass, lastCapacity, class, capacity)
		}
		lastClass, lastCapacity = class, capacity
	}
}

// A slice that was recycled into a larger class would let its next user write beyond its end.
func TestOnlyBuffersOfAClassAreReused(t *testing.T) {
	for _, size := range []int{1, 255, 257, 1000, MaxBuffer - 1, MaxBuffer + 1, 2 * MaxBuffer} {
		other := make([]byte, size)
		Recycle(other)
		if b := Buffer(size); len(b) != 0 || cap(b) < size || &b[:1][0] == &other[0] {
			t.Errorf("after recycling %d bytes, got a length of %d and a capacity of %d, or the same memory", size, len(b), cap(b))
		}
	}
	Recycle(nil)
}
