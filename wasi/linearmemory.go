package wasi

import (
	"bytes"
	"errors"
	"runtime"
	"slices"
	"sync"
)

// By default, wazero allocates an instance's memory on Go's heap, and copies it when it grows. With an instance for each
// request, that and the garbage collection that follows take three quarters of a small guest's time. So a host maps
// memories outside the heap, with room to grow, and reuses them. Reusing slices of the heap is about as fast, but the
// garbage collector would let the heap grow by their size again.
//
// Two rules keep instances apart. An idle mapping has only zeroes. And only Instance.Close returns a mapping, when no
// call is in progress and none can follow. So the host must not keep a view of a guest's memory after a call.

const (
	// maxIdleBytes limits the mappings that a host keeps for reuse, by the bytes that instances have used of them. It
	// suffices for fifty small Rust guests, or six in JavaScript.
	maxIdleBytes = 64 << 20
	// A mapping has room for a memory to grow by growthFactor times its initial size, but at most by maxGrowthBytes.
	// Beyond that, the memory moves to the heap, so that a rare large instance leaves no large mapping behind.
	growthFactor   = 8
	maxGrowthBytes = 16 << 20
)

// mapping is memory outside Go's heap.
type mapping struct {
	data    []byte
	touched int             // length of the part that any instance has used, and that may be resident
	cleanup runtime.Cleanup // unmaps data if an instance or a host is never closed
}

func newMapping(size int) (*mapping, error) {
	data, err := mapMemory(size)
	if err != nil {
		return nil, err
	}
	m := &mapping{data: data}
	m.cleanup = runtime.AddCleanup(m, func(data []byte) { _ = unmapMemory(data) }, data) // nobody could handle an error
	return m, nil
}

func (m *mapping) close() error {
	m.cleanup.Stop()
	return unmapMemory(m.data)
}

// zeroBlock has the smallest size of an operating system's page.
var zeroBlock [4 << 10]byte

// zero clears b. It skips blocks that are already zero, such as most of a guest's stack: a page that has only been read
// takes no memory, and reading it is several times faster than writing.
func zero(b []byte) {
	for block := range slices.Chunk(b, len(zeroBlock)) {
		if !bytes.Equal(block, zeroBlock[:]) {
			clear(block)
		}
	}
}

// memoryPool keeps the mappings of closed instances. It is safe for concurrent use.
type memoryPool struct {
	mu        sync.Mutex
	idle      []*mapping // the most recently used one is last
	idleBytes int        // sum of touched in idle
	closed    bool
}

// get returns a mapping of zeroes, or nil if the system provides none.
func (p *memoryPool) get(size int) *mapping {
	if m := p.takeIdle(size); m != nil {
		return m
	}
	m, _ := newMapping(size) // without it, the instance uses the heap
	return m
}

func (p *memoryPool) takeIdle(size int) *mapping {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, m := range slices.Backward(p.idle) {
		if len(m.data) == size {
			p.idle = slices.Delete(p.idle, i, i+1)
			p.idleBytes -= m.touched
			return m
		}
	}
	return nil
}

// put takes back a mapping whose first used bytes may have changed.
func (p *memoryPool) put(m *mapping, used int) error {
	m.touched = max(m.touched, used)
	if m.touched > maxIdleBytes {
		return m.close()
	}
	zero(m.data[:used])
	p.mu.Lock()
	p.idle = append(p.idle, m)
	p.idleBytes += m.touched
	p.mu.Unlock()
	return p.trim()
}

// trim unmaps the least recently used mappings that exceed the limit.
func (p *memoryPool) trim() (err error) {
	for m := p.takeExcess(); m != nil; m = p.takeExcess() {
		err = errors.Join(err, m.close())
	}
	return err
}

func (p *memoryPool) takeExcess() *mapping {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 || p.idleBytes <= maxIdleBytes && !p.closed {
		return nil
	}
	m := p.idle[0]
	p.idle = slices.Delete(p.idle, 0, 1)
	p.idleBytes -= m.touched
	return m
}

// close unmaps the idle mappings, and those that are returned later.
func (p *memoryPool) close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	return p.trim()
}

// linearMemory is the memory of a guest or of an adapter. It implements wazero's experimental.LinearMemory.
type linearMemory struct {
	data    []byte   // the contents: in mapping while they fit, otherwise on the heap
	mapping *mapping // nil: there is none
	used    int      // length of the part of mapping that the instance could write to
}

// allocate returns a memory that will begin with initial bytes.
func (p *memoryPool) allocate(initial int) *linearMemory {
	m := new(linearMemory)
	if initial > 0 {
		m.mapping = p.get(initial + min(initial, maxGrowthBytes/growthFactor)*growthFactor)
	}
	return m
}

// Reallocate grows the memory to size bytes. wazero has checked the limit.
func (m *linearMemory) Reallocate(size uint64) []byte {
	n := int(size)
	if m.mapping != nil && n <= len(m.mapping.data) {
		m.data = m.mapping.data[:n:n]
		m.used = n
	} else {
		m.data = append(m.data, make([]byte, n-len(m.data))...)
	}
	return m.data[:n:n]
}

// Free does nothing, because wazero calls it too early: while a guest that calls proc_exit is still running, or when
// the host is closed. And it does not call it if instantiation fails.
func (*linearMemory) Free() {}

// release takes back a memory that nothing uses any more.
func (p *memoryPool) release(m *linearMemory) error {
	if m.mapping == nil {
		return nil
	}
	return p.put(m.mapping, m.used)
}
