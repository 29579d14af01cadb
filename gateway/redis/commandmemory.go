package redis

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/wait"
)

// memoryPoll is how often a connection that waits for memory tries again.
const memoryPoll = 2 * time.Millisecond

// commandMemory limits the memory for large commands that are being received. A command needs more as it arrives, so
// if all memory were shared, many commands could each hold some and wait for the rest forever. Therefore only half is
// shared, and one connection at a time may use the remainder to finish.
type commandMemory struct {
	shared    memory.Budget
	remainder int64
	taken     atomic.Bool // a connection uses the remainder
}

// newCommandMemory returns memory of the given size, or of the size lone if that is larger.
func newCommandMemory(size, lone int64) *commandMemory {
	return &commandMemory{shared: memory.Budget{Most: size / 2}, remainder: max(size, lone) - size/2}
}

// memoryShare is what one connection holds of a commandMemory.
type memoryShare struct {
	of                *commandMemory
	shared, remainder int64
}

// take reserves memory that the connection can do without.
func (s *memoryShare) take(bytes int64) bool {
	if !s.of.shared.Take(bytes) {
		return false
	}
	s.shared += bytes
	return true
}

// try is take, but also uses the remainder if no other connection does.
func (s *memoryShare) try(bytes int64) bool {
	if s.take(bytes) {
		return true
	}
	if s.remainder+bytes > s.of.remainder || s.remainder == 0 && !s.of.taken.CompareAndSwap(false, true) {
		return false
	}
	s.remainder += bytes
	return true
}

// need is try, but waits until ctx ends, unless waiting cannot help.
func (s *memoryShare) need(ctx context.Context, bytes int64) bool {
	for !s.try(bytes) {
		if s.remainder+bytes > s.of.remainder && s.shared+bytes > s.of.shared.Most || !wait.For(ctx, memoryPoll) {
			return false
		}
	}
	return true
}

// give returns memory. If the connection keeps some, it keeps the shared part, so that others get their turn soon.
func (s *memoryShare) give(bytes int64) {
	if own := min(bytes, s.remainder); own > 0 {
		if s.remainder, bytes = s.remainder-own, bytes-own; s.remainder == 0 {
			s.of.taken.Store(false)
		}
	}
	if bytes > 0 {
		s.shared -= bytes
		s.of.shared.Give(bytes)
	}
}
