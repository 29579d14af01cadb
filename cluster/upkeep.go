package cluster

import (
	"context"
	"time"

	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/wait"
)

// This file runs the store's background work within the node's budget.

// sampleEvery is how often the node looks for samples that deletions have thinned out.
const sampleEvery = 500 * time.Millisecond

// buildIndexes builds the indexes of this node's replicas until ctx ends.
func (n *Node) buildIndexes(ctx context.Context) {
	for ctx.Err() == nil {
		began, full := time.Now(), n.disk.Status().State.Full()
		worked, err := n.store.BuildIndexes(full) // listings work without an index
		switch {
		case err != nil: // the store is closed, or has reported its failure
			return
		case worked:
			n.budget.Spend(ctx, background.Indexes, began)
		case full:
			wait.For(ctx, time.Second)
		default:
			select {
			case <-n.store.IndexesDue():
			case <-ctx.Done():
			}
		}
	}
}

// sampleBuckets keeps the samples from which the buckets' sizes are estimated, until ctx ends.
func (n *Node) sampleBuckets(ctx context.Context) {
	paused := time.NewTimer(sampleEvery)
	defer paused.Stop()
	for ctx.Err() == nil {
		began := time.Now()
		worked, err := n.store.SampleBuckets()
		if err != nil { // the store is closed, or has reported its failure
			return
		}
		if worked {
			n.budget.Spend(ctx, background.Sizes, began)
			continue
		}
		paused.Reset(sampleEvery)
		select {
		case <-n.store.SamplesDue():
		case <-paused.C:
		case <-ctx.Done():
		}
	}
}

// maxLoan returns how much memory the value cache may borrow. A size that the user has set is fixed.
func (n *Node) maxLoan() int64 {
	if n.cfg.Memory == 0 || n.explicit.ValueCacheBytes != 0 {
		return 0
	}
	return memory.MaxLoan()
}

// lendMemory lends the value cache the memory that the rest of the node does not need, until ctx ends.
func (n *Node) lendMemory(ctx context.Context) {
	if n.maxLoan() > 0 {
		memory.Lend(ctx, n.store)
	}
}
