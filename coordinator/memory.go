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

// minReservedBytes is the size from which a write reserves memory for its copies.
const minReservedBytes = 1 << 20

// reserveCopies waits for the memory of a large write's commands and requests, and returns its size.
func (c *Coordinator) reserveCopies(ctx context.Context, w *writeCall) (bytes int64, err error) {
	if c.cfg.Copies == nil {
		return 0, nil
	}
	for i := range w.Pairs {
		bytes += int64(len(w.Pairs[i].Value))
	}
	for i := range w.Changes {
		bytes += int64(len(w.Changes[i].Key) + len(w.Changes[i].Value))
	}
	switch {
	case bytes < minReservedBytes:
		return 0, nil
	case !c.cfg.Copies.WaitOrExceed(ctx, 2*bytes):
		return 0, fmt.Errorf("%w: the large writes in progress on this node take too much memory", kv.ErrBusy)
	}
	return 2 * bytes, nil
}
