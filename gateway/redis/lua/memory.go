package lua

import (
	"errors"

	"github.com/tetratelabs/wazero/experimental"
)

const (
	pageBytes = 64 << 10
	// freeMemory is what a script may use without asking Run.Reserve: nearly all need no more.
	freeMemory = 1 << 20
	// keptMemory is how much an idle instance may have grown.
	keptMemory = 512 << 10
	// sharedMemory is more than what an instance has before it runs a script.
	sharedMemory = 4 << 20
	// maxMemory limits an instance: the values of a script, as much garbage, and what all scripts have.
	maxMemory = 2*defaultMemory + sharedMemory
)

// ErrReserved is returned when the caller has no more memory for a script.
var ErrReserved = errors.New("busy: other commands use the memory that the script needs")

// memory is the memory of an instance. It reserves addresses for all that it may become, so that growing copies nothing.
type memory struct {
	all []byte
	// reserve asks for more than the first reserved bytes.
	reserve  func(bytes int) bool
	reserved uint64
	refused  bool
	maxBytes uint64 // bytes; 0: all that there are
}

// limit sets how much a run may use.
func (m *memory) limit(r *Run) {
	m.reserve = r.Reserve
	m.reserved = freeMemory
	m.refused = false
	m.maxBytes = uint64(2*r.memory() + sharedMemory)
}

// Allocate implements experimental.MemoryAllocator.
func (m *memory) Allocate(_, _ uint64) experimental.LinearMemory { return m }

// Reallocate implements experimental.LinearMemory.
func (m *memory) Reallocate(size uint64) []byte {
	if size > maxMemory || m.maxBytes > 0 && size > m.maxBytes {
		return nil
	}
	if m.reserve != nil && size > m.reserved {
		more := max(size-m.reserved, freeMemory)
		if !m.reserve(int(more)) {
			m.refused = true
			return nil
		}
		m.reserved += more
	}
	return m.all[:size]
}

// Free implements experimental.LinearMemory.
func (m *memory) Free() { releaseAddresses(m.all) }
