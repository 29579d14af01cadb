package client

import (
	"context"
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/kv"
)

const (
	// maxWatches limits the watches of a client. Nodes limit their requests, too, but refuse whichever
	// comes next, so the excess would delay all watches.
	maxWatches = 1024
	// maxWatchReads limits the concurrent reads of existing pairs. All watches may reset at once, and
	// must leave most of a connection's 256 calls to the program.
	maxWatchReads = 32
)

var errTooManyWatches = fmt.Errorf("%w: a client can have at most %d watches; watch a common prefix, or open another client",
	kv.ErrBusy, maxWatches)

// watchReads reads existing pairs for a client's watches, a limited number at a time.
type watchReads struct {
	from  watch.PresentReads
	slots *semaphore.Weighted
}

func (r watchReads) acquire(ctx context.Context) error {
	if err := r.slots.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("%w: other watches are reading pairs: %w", kv.ErrBusy, err)
	}
	return nil
}

func (r watchReads) ListFiltered(ctx context.Context, bucket, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
	if err := r.acquire(ctx); err != nil {
		return coordinator.Page{}, err
	}
	defer r.slots.Release(1)
	return r.from.ListFiltered(ctx, bucket, cursor, f)
}

func (r watchReads) Items(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	if err := r.acquire(ctx); err != nil {
		return nil, err
	}
	defer r.slots.Release(1)
	return r.from.Items(ctx, bucket, keys)
}
