package client

import (
	"context"

	"github.com/manykv/manykv/kv"
)

// ReplaceBucket gives the bucket called name the contents of the bucket called with, whose name becomes free. It copies no
// pairs. Readers see the old contents or the new, and open Buckets follow the name. Writes to the old contents do not
// carry over. The name keeps its grants and its quota; if it does not exist yet, the other bucket is only renamed.
//
// It needs the role admin for all names, and every shard must be available. It refuses new contents that are empty, exceed
// the quota, or lack an option of the old ones. After kv.ErrUnknown, the switch either has not begun or
// finishes by itself. Any other error means that nothing has changed.
func (c *Client) ReplaceBucket(ctx context.Context, name, with string, o kv.ReplaceOptions) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.ReplaceBucket(ctx, name, with, o)
}

// ReplaceIfUnchanged is ReplaceBucket, but returns kv.ErrConflict unless name still has the contents of old, which must be
// [Bucket.Pinned]. If old is nil, the name must be free.
//
// It is only for the `manykv` program.
func (c *Client) ReplaceIfUnchanged(ctx context.Context, name string, old *Bucket, with string, o kv.ReplaceOptions) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	var target uint64
	if old != nil {
		target = old.handle()
	}
	return c.conn().store.ReplaceIfUnchanged(ctx, name, target, with, o)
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
