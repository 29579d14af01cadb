package client

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// This file has the calls for `manykv backup --follow`. They need kv.RoleAdmin for kv.AllBuckets. Applications use
// Bucket.Watch instead.

// firstPollTimeout is how long a leader may take before another node is asked. It is short, because a new leader
// keeps few changes until it is asked. It doubles with each attempt, so that large pages pass slow networks.
const firstPollTimeout = 1500 * time.Millisecond

// ShardChanges returns about maxBytes of a shard's changes after a log index, without waiting for any. With
// wire.FromNow, it only returns the current index.
func (c *Client) ShardChanges(ctx context.Context, shard sharding.Shard, after uint64, maxBytes int) (*wire.ChangePage, error) {
	if c.coord.Map().Group(shard) == nil { // the parent's changes have named a new shard, and no other call updates the map
		c.coord.Refresh(ctx)
	}
	a, sent, err := c.poll(ctx, wire.BackupRequest{Op: wire.BackupChanges, Shard: shard, Scan: after, Most: maxBytes})
	if err != nil {
		return nil, err
	}
	page, err := wire.DecodeChangePage(a.Pairs)
	if err != nil {
		return nil, fmt.Errorf("%w: the changes of shard %d: %w", kv.ErrUnavailable, shard, err)
	}
	page.Sent, page.Received = sent, time.Now()
	return page, nil
}

// PollCatalogue is Catalogue for repeated calls. It returns known itself if that is still current, and when the
// request that found this was sent. Unless restorable is zero, the cluster's status reports it as the latest moment
// of a continuous backup.
func (c *Client) PollCatalogue(ctx context.Context, known *Catalogue, restorable time.Time) (_ *Catalogue, sent time.Time, err error) {
	r := wire.BackupRequest{Op: wire.BackupCatalogue, Scan: wire.KnowsOrder | wire.KnowsQuotas}
	if known == nil {
		r.Scan |= wire.BeginsFollowing
	} else {
		r.From = strconv.FormatUint(known.index, 10)
	}
	if !restorable.IsZero() {
		// The moment is in the future if the clock went back.
		r.AgeSeconds = max(1, int(time.Since(restorable).Abs().Seconds()))
	}
	a, sent, err := c.poll(ctx, r)
	switch {
	case err != nil:
		return nil, sent, err
	case a.Index == 0:
		return nil, sent, errNoContinuousBackup
	case known != nil && a.Index == known.index:
		return known, sent, nil
	}
	return catalogueOf(a), sent, nil
}

var errNoContinuousBackup = fmt.Errorf("%w: a node runs a version without continuous backups: update it", kv.ErrInvalid)

// poll sends a request to the leader of its shard, and returns when the attempt began that was served.
func (c *Client) poll(ctx context.Context, r wire.BackupRequest) (a *wire.BackupAnswer, sent time.Time, err error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	timeout := firstPollTimeout
	tooOld := false
	_, a, err = c.coord.Backup(ctx, r, func(ctx context.Context, r *wire.BackupRequest) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		sent = time.Now()
		answer, err := c.callBackup(ctx, r)
		if ctx.Err() != nil {
			timeout *= 2
		}
		tooOld = route.CannotRead(err)
		return answer, err
	})
	if tooOld {
		err = errNoContinuousBackup
	}
	return a, sent, err
}
