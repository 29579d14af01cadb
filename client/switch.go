package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
)

// ReplaceBucket gives the bucket called name the contents of the bucket called with, whose name becomes free. It copies no
// pairs. Readers see the old contents or the new, and open Buckets follow the name. Writes to the old contents do not
// carry over. The name keeps its grants and its quota; if it does not exist yet, the other bucket is only renamed.
//
// It needs the role admin for all names, and every shard must be available. It counts both buckets, and returns
// [ErrTooFewPairs] if the new contents are empty or below o.MinPairs. It also refuses contents that exceed the quota, or lack an
// option of the old ones. After kv.ErrUnknown, the switch either has not begun or finishes by itself. Any other error
// means that nothing has changed.
func (c *Client) ReplaceBucket(ctx context.Context, name, with string, o kv.ReplaceOptions) error {
	_, err := c.ReplaceWith(ctx, name, with, reload.Options{ReplaceOptions: o})
	return err
}

// ReplaceWith is ReplaceBucket with more options.
//
// It is only for [Client.Reload] and the `manykv` program.
func (c *Client) ReplaceWith(ctx context.Context, name, with string, o reload.Options) (*reload.Counts, error) {
	cluster := reload.Cluster{Buckets: c.conn().buckets, Limit: c.deadline, Count: c.countContents}
	counts, err := reload.Replace(ctx, cluster, name, with, o)
	if err != nil && !errors.Is(err, ErrTooFewPairs) {
		err = fmt.Errorf("replace bucket %q: %w", name, err)
	}
	return counts, err
}

// countContents counts the pairs of the bucket with a name, which must have the given handle.
func (c *Client) countContents(ctx context.Context, name string, handle uint64) (int, error) {
	b, err := c.Bucket(ctx, name)
	if err != nil {
		return 0, err
	}
	b.pinned = handle
	return b.Reading(kv.Linearizable).Count(ctx, "")
}

// WarmReplacement makes the nodes cache the bucket called with, if old is being read. ReplaceBucket does that itself,
// but ReplaceHeld has no time for it.
//
// It is only for `manykv bucket set`.
func (c *Client) WarmReplacement(ctx context.Context, old *Bucket, with string) error {
	return c.convert(ctx, wire.BucketWarm, old, with)
}

// HoldBucket stops all calls to the contents of old, which must be [Bucket.Pinned], except those of the Bucket that it returns.
// Other clients wait until ReplaceHeld, or for at most a few seconds. It first checks that the bucket called with can
// replace old. The user must be an admin of all buckets.
//
// It is only for `manykv bucket set`.
func (c *Client) HoldBucket(ctx context.Context, old *Bucket, with string) (*Bucket, error) {
	if err := c.convert(ctx, wire.BucketHold, old, with); err != nil {
		return nil, err
	}
	held := *old
	held.pinned = bucketid.Next(old.handle())
	return &held, nil
}

// ReplaceHeld is ReplaceBucket for the result of HoldBucket. It returns kv.ErrConflict if the hold has ended.
//
// It is only for `manykv bucket set`.
func (c *Client) ReplaceHeld(ctx context.Context, held *Bucket, with string) error {
	return c.convert(ctx, wire.BucketReplaceHeld, held, with)
}

func (c *Client) convert(ctx context.Context, op wire.BucketOp, b *Bucket, with string) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.Convert(ctx, op, b.name, b.handle(), with)
}

// CheckReplace returns an error if ReplaceBucket would fail because of the user's rights
// or a bucket called o.KeepAs. Call it before a long load. It changes nothing, and neither bucket needs to exist.
func (c *Client) CheckReplace(ctx context.Context, name, with string, o kv.ReplaceOptions) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.CheckReplace(ctx, name, with, o)
}

// RenameBucket gives a bucket another name. It returns kv.ErrExists if that name is taken; other errors are
// as for ReplaceBucket. The bucket keeps its quota, but grants belong to names. Buckets that were opened with the old name
// fail with kv.ErrNoSuchStore.
func (c *Client) RenameBucket(ctx context.Context, from, to string) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.RenameBucket(ctx, from, to)
}
