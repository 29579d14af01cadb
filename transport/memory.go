package transport

import (
	"context"

	"github.com/manykv/manykv/internal/cause"
)

// Memory is a caller's budget for large answers. It is safe for concurrent use.
type Memory interface {
	// Take reserves memory. It returns false at once if there is not enough.
	Take(bytes int) bool
	// Give releases memory that was reserved for an answer that did not arrive.
	Give(bytes int)
	// Held returns how much is already reserved: a read that was refused has waited for it.
	Held() int
}

// bufferedMemory is a Memory that also provides the buffer for an answer. The caller may reuse it only if its call has
// succeeded: otherwise the rest of the answer may still be arriving.
type bufferedMemory interface {
	// Buffer returns an empty slice with at least the given capacity.
	Buffer(bytes int) []byte
}

// LargeAnswer is the size above which answers need Memory. Smaller ones cost little, and each call
// has only one.
const LargeAnswer = 64 << 10

// ErrNoMemory means that the caller's Memory refused the answer. Only reads should have a Memory,
// because a write may have been applied.
var ErrNoMemory = cause.NewClass("not enough memory for the answer")

type memoryKey struct{}

// WithMemory makes calls with this context reserve memory before they receive large answers.
func WithMemory(ctx context.Context, m Memory) context.Context {
	return context.WithValue(ctx, memoryKey{}, m)
}

// MemoryOf returns the Memory of a context, or nil.
func MemoryOf(ctx context.Context) Memory {
	m, _ := ctx.Value(memoryKey{}).(Memory)
	return m
}

// memoryOfRequest returns the Memory of a call's context, and a counter for what its answer takes. Both are nil if the call
// reserves no memory.
func memoryOfRequest(ctx context.Context) (m Memory, taken *int) {
	m = MemoryOf(ctx)
	if m == nil {
		return nil, nil
	}
	return m, new(int)
}

// takeMemory reserves memory for an answer, if it needs any, and records the amount in taken.
func takeMemory(m Memory, taken *int, bytes int) bool {
	if m == nil || bytes <= LargeAnswer {
		return true
	}
	if !m.Take(bytes) {
		return false
	}
	*taken = bytes
	return true
}
