package cluster

import (
	"context"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// This file paces the store's background work.

const (
	// indexPause is how many times as long as a step took building pauses after it, so that it uses a third of a
	// core at most, and less of a busy disk.
	indexPause = 2
	// tendPause lets many deleted buckets share one pass over the value cache.
	tendPause = time.Second
	// reclaimEvery is how often the node looks for deleted data whose space it can free.
	reclaimEvery = 5 * time.Second
	// reclaimPause is how many times as long as that took it pauses afterwards, unless the disk is low.
	reclaimPause = 4
)

// buildIndexes builds the indexes of this node's replicas until ctx ends.
func (n *Node) buildIndexes(ctx context.Context) {
	for ctx.Err() == nil {
		began, full := time.Now(), n.disk.Status().State.Full()
		worked, err := n.store.BuildIndexes(full) // listings work without an index
		switch {
		case err != nil: // the store is closed, or has reported its failure
			return
		case worked:
			wait.For(ctx, indexPause*time.Since(began))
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

// reclaim frees the disk space of deleted data until ctx ends.
func (n *Node) reclaim(ctx context.Context) {
	var notBefore time.Time
	for range wait.Every(ctx, reclaimEvery) {
		began, low := time.Now(), n.diskLow()
		if began.Before(notBefore) && !low {
			continue
		}
		freed, err := n.store.Reclaim(ctx)
		switch took := time.Since(began); {
		case ctx.Err() != nil:
		case err != nil:
			n.cfg.Logger.Warn("the space of deleted data is not free yet", "because", err)
		case freed > 0:
			n.cfg.Logger.Info("freed the space of deleted data", "bytes", freed, "took", took.Round(time.Millisecond))
			if !low { // otherwise it may have spent the time waiting for a backup
				notBefore = time.Now().Add(reclaimPause * took)
			}
		}
	}
}
