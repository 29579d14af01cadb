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

// callReservation is the memory reserved for one call.
type callReservation struct {
	from  Memory
	taken int // guarded by the stream's mu until the call has its outcome
}

// reservedFor returns nil if calls with ctx reserve no memory.
func reservedFor(ctx context.Context) *callReservation {
	if m := MemoryOf(ctx); m != nil {
		return &callReservation{from: m}
	}
	return nil
}

// admit reserves memory for an answer.
func (r *callReservation) admit(bytes int) bool {
	if r == nil || bytes <= LargeAnswer {
		return true
	}
	if !r.from.Take(bytes) {
		return false
	}
	r.taken = bytes
	return true
}

// end releases the memory of a failed call.
func (r *callReservation) end(err error) {
	if r != nil && err != nil && r.taken > 0 {
		r.from.Give(r.taken)
	}
}
