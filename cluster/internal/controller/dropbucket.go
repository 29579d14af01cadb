package controller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Deleting a bucket. The catalogue removes the bucket's name and records that every shard still has
// its data. The leader of the meta group sends each shard the command to drop the data, which goes
// through the shard's own log, and then marks the shard as done.

const (
	// dropTick is how often the leader of the meta group checks for data to drop when it was not
	// notified.
	dropTick = time.Second
	// dropsAtOnce limits concurrent drops. Each is one bucket in one shard, so it takes hundreds for many buckets to
	// share the syncs and batches of each shard. Nodes accept several times as many calls from each other.
	dropsAtOnce = 512
	// dropTimeout limits the time for one shard's drop; the next tick tries again.
	dropTimeout = 10 * time.Second
	// dropPoll is how often a caller waiting for a deletion checks whether it is done.
	dropPoll = 20 * time.Millisecond
	// maxUndropped limits the deleted buckets that some shard has not dropped, for example because it has no
	// majority. The entry that completes a split rewrites the row of each, which has up to 4 KiB.
	maxUndropped = 4096
)

// dropBuckets makes shards drop deleted buckets while this node leads the meta group.
func (c *Controller) dropBuckets(ctx context.Context) {
	tick := time.NewTicker(dropTick)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-c.deleted:
		case <-ctx.Done():
			return
		}
		if !c.leads() {
			continue
		}
		dropping, err := c.cfg.Catalogue.Dropping()
		if err != nil {
			c.cfg.Logger.Warn("could not list deleted buckets", "error", err)
			continue
		}
		c.undropped.Store(int64(len(dropping)))
		c.dropAll(ctx, dropping)
	}
}

// dropAll makes the shards drop their data, as far as that is possible now.
func (c *Controller) dropAll(ctx context.Context, dropping []catalogue.Dropping) {
	var all errgroup.Group
	all.SetLimit(dropsAtOnce)
	for _, b := range dropping {
		for _, s := range b.Shards {
			all.Go(func() error {
				if err := c.dropFrom(ctx, b.Bucket, s); err != nil {
					c.cfg.Logger.Debug("deleted bucket not dropped yet", "bucket", b.Name, "shard", s, "because", err)
				}
				return nil
			})
		}
	}
	_ = all.Wait() // the next tick tries again
}

// dropFrom drops a bucket from one shard and marks the shard as done.
func (c *Controller) dropFrom(ctx context.Context, bucket uint64, s sharding.Shard) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Peers.Patience(dropTimeout))
	defer cancel()
	if err := c.askShard(ctx, s, peer.MethodDrop, peer.AppendLeaderRequest(nil, s, bucket)); err != nil {
		return err
	}
	_, err := c.decide(ctx, catalogue.AppendDropped(nil, bucket, s))
	return err
}

// deleteBucket removes the name of a bucket, if the bucket has this ID, and waits until no shard
// holds its data. A repeated call has the same result, even after the deletion has finished: its
// caller opened the bucket first, so the bucket was deleted during that call. If ctx ends first,
// deleteBucket returns kv.ErrUnknown, so that the caller asks again: the bucket can no longer be
// opened, but clients that have it open can still use it.
func (c *Controller) deleteBucket(ctx context.Context, name string, id uint64) error {
	if id == 0 {
		return fmt.Errorf("%w: bucket %q has no id 0", kv.ErrInvalid, name)
	}
	if err := c.checkUndropped(name, id); err != nil {
		return err
	}
	_, err := c.decide(ctx, catalogue.AppendDeleteBucket(nil, name, id))
	if errors.Is(err, kv.ErrNoSuchStore) {
		err = c.withReplica(func(Replica) error { return c.checkDeleted(name, id) })
	}
	if err != nil {
		return err
	}
	left, unread := c.undroppedShards(id)
	c.deleted.Raise()
	for unread == nil && left > 0 {
		if !wait.For(ctx, dropPoll) || !c.leads() {
			return fmt.Errorf("%w: bucket %q is deleted, but %d shards are still dropping its data", kv.ErrUnknown, name, left)
		}
		left, unread = c.undroppedShards(id)
	}
	return unread
}

// checkDeleted returns an error unless an ID, which the name does not have, is that of a
// deleted bucket. IDs are never reused, so no record of the deletion is needed.
func (c *Controller) checkDeleted(name string, id uint64) error {
	assigned := c.cfg.Catalogue.Assigned(id)
	owner, nameErr := c.cfg.Catalogue.BucketName(id)
	successor, _, successorErr := c.cfg.Catalogue.LookUp(name)
	current, _, currentErr := c.cfg.Catalogue.LookUp(owner)
	renamed := current.ID() == id && bucketid.Generation(current.Handle) > bucketid.FirstGeneration
	switch err := errors.Join(nameErr, successorErr, currentErr); {
	case err != nil:
		return err
	case renamed, successor.Predecessor == id:
		return fmt.Errorf("%w: bucket %q was renamed or replaced meanwhile, and is not deleted", kv.ErrConflict, name)
	case !assigned || owner != "" && owner != name:
		return fmt.Errorf("%w: %q with id %d", kv.ErrNoSuchStore, name, id)
	}
	return nil
}

// checkUndropped returns an error if too many deletions are unfinished to begin one more. It reads their list
// only when there may be that many. Concurrent calls may exceed the limit slightly.
func (c *Controller) checkUndropped(name string, id uint64) error {
	if c.undropped.Add(1) <= int64(c.maxUndropped) {
		return nil
	}
	if current, _, err := c.cfg.Catalogue.Bucket(name); err != nil || current != id { // the call begins no deletion
		return err
	}
	dropping, err := c.cfg.Catalogue.Dropping()
	if err != nil || len(dropping) < c.maxUndropped {
		return err
	}
	return fmt.Errorf("%w: shards have yet to drop %d deleted buckets, which is the limit", kv.ErrBusy, len(dropping))
}

// undroppedShards returns how many shards have not dropped a deleted bucket.
func (c *Controller) undroppedShards(bucket uint64) (int, error) {
	d, err := c.cfg.Catalogue.DroppingBucket(bucket)
	return len(d.Shards), err
}
