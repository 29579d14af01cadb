package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
)

// Replacing a bucket with a copy of itself, while programs write to it (fsm/catalogue/switchhold.go).

// maxHold is how long a bucket stays held on fast disks. Its clients wait meanwhile, so this is well below their time limits.
// It only bounds the outage after the holder has died: safety depends on no clock.
const maxHold = 3 * time.Second

// holdBucket holds the target of a replacement, and returns once every shard refuses its handle. A repeated call succeeds
// for as long as the hold lasts.
func (c *Controller) holdBucket(ctx context.Context, r wire.BucketRequest) error {
	ctx, done := peer.WithReplyMargin(ctx)
	defer done()
	m, err := c.confirmedMap(ctx)
	if err != nil {
		return err
	}
	pending, err := c.cfg.Catalogue.PendingSwitch()
	if err != nil {
		return err
	}
	held := bucketid.Next(r.Target)
	if pending.Held() != held {
		q, _, err := c.resolveSwitch(r)
		if err != nil {
			return err
		}
		q.Step = catalogue.BeginHold
		if err := c.beginSwitch(ctx, m, q, true); err != nil {
			return err
		}
		if pending, err = c.cfg.Catalogue.PendingSwitch(); err != nil {
			return err
		}
	}
	if pending.Held() != held {
		return fmt.Errorf("%w: the hold of bucket %q has ended", kv.ErrConflict, r.Name)
	}
	if err := c.fenceShards(ctx, pending); err != nil {
		return fmt.Errorf("%w: not every shard has stopped the writes to bucket %q: %s", kv.ErrBusy, r.Name, err.Error())
	}
	return nil
}

// holdTimer measures how long this node has known of the current hold. A new leader starts again.
type holdTimer struct {
	held  uint64
	since time.Time
}

// lasts reports whether a pending switch is a hold that has time left.
func (t *holdTimer) lasts(w catalogue.Switch, limit time.Duration) bool {
	if w.Held() != t.held {
		t.held, t.since = w.Held(), time.Now()
	}
	return t.held != 0 && time.Since(t.since) < limit
}
