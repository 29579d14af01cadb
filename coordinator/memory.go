package coordinator

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// WithMemory makes reads with this context reserve memory before they receive large answers. If
// there is not enough, they fail with kv.ErrBusy. Don't use such a context for writes.
func WithMemory(ctx context.Context, m transport.Memory) context.Context {
	return transport.WithMemory(ctx, m)
}

// Reservation is memory reserved for a request's results.
type Reservation interface {
	transport.Memory
	// Receive runs a request whose answers need memory. It returns false if there was too little.
	// Otherwise at least size bytes stay reserved.
	Receive(request func() (size int)) (fits bool)
	// Wait releases the reserved memory, and waits until as much is available as the last request
	// needed. It returns false if ctx ends first.
	Wait(ctx context.Context) bool
	// Close releases all memory.
	Close()
}

// receive is room.Receive, except that requests without a room reserve no memory.
func receive(ctx context.Context, room Reservation, request func(ctx context.Context) (size int)) (fits bool) {
	if room == nil {
		request(ctx)
		return true
	}
	return room.Receive(func() int { return request(WithMemory(ctx, room)) })
}

// ownMemory is the memory for this node's answer to itself. Only the goroutine that builds the
// answer uses it.
type ownMemory struct {
	transport.Memory
	taken   int
	refused bool
}

func (m *ownMemory) Take(bytes int) bool {
	if !m.Memory.Take(bytes) {
		m.refused = true
		return false
	}
	m.taken += bytes
	return true
}

// serveOwn serves a request to this node. The answer needs memory like those of other nodes.
func (c *Coordinator) serveOwn(ctx context.Context, method byte, request []byte) ([]byte, error) {
	from := transport.MemoryOf(ctx)
	if from == nil {
		return c.cfg.Serve(ctx, method, request)
	}
	m := &ownMemory{Memory: from}
	answer, err := c.cfg.Serve(transport.WithMemory(ctx, m), method, request)
	if err == nil && !m.refused && len(answer) > max(transport.LargeAnswer, m.taken) {
		m.Take(len(answer) - m.taken)
	}
	if m.refused {
		return nil, fmt.Errorf("%w: this node's own", transport.ErrNoMemory)
	}
	if err != nil {
		m.Give(m.taken)
	}
	return answer, err
}

// largeWriteBytes is the size from which a write reserves memory for its copies.
const largeWriteBytes = 1 << 20

// reserveCopies waits for the memory of a large write's commands and requests, and returns its size.
func (c *Coordinator) reserveCopies(ctx context.Context, w *call) (bytes int64, err error) {
	if c.cfg.Copies == nil {
		return 0, nil
	}
	for i := range w.Pairs {
		bytes += int64(len(w.Pairs[i].Value))
	}
	for i := range w.Changes {
		bytes += int64(len(w.Changes[i].Value))
	}
	switch {
	case bytes < largeWriteBytes:
		return 0, nil
	case !c.cfg.Copies.WaitOrExceed(ctx, 2*bytes):
		return 0, fmt.Errorf("%w: the large writes in progress on this node take too much memory", kv.ErrBusy)
	}
	return 2 * bytes, nil
}
