package cluster

import (
	"context"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// tendPause lets many deleted buckets share one pass over the value cache.
const tendPause = time.Second

// tendCache warms the store's value cache and frees the memory of deleted buckets, until ctx ends.
func (n *Node) tendCache(ctx context.Context) {
	for {
		select {
		case <-n.store.CacheDue():
		case <-ctx.Done():
			return
		}
		// An error means that the node is stopping, or that the store has reported its failure.
		if n.store.TendCache(ctx) != nil || !wait.For(ctx, tendPause) {
			return
		}
	}
}
