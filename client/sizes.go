package client

import (
	"context"

	"github.com/manykv/manykv/kv"
)

// BucketSizes returns the sizes and quotas of the buckets that the user may read, sorted by name. Sizes are some
// seconds old, and those of large buckets are estimates.
func (c *Client) BucketSizes(ctx context.Context) ([]kv.BucketSize, error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.BucketSizes(ctx)
}

// BucketSize is BucketSizes for one bucket. It returns kv.ErrNoSuchStore if the bucket does not exist.
func (c *Client) BucketSize(ctx context.Context, name string) (kv.BucketSize, error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.BucketSize(ctx, name)
}

// SetQuota limits the bytes of a bucket's keys and values; 0 removes the limit. Within seconds after a bucket has
// reached its quota, writes that add data fail with kv.ErrNoSpace. The user must be an admin of all buckets.
//
// It returns kv.ErrNoSuchStore if the bucket does not exist. After kv.ErrUnknown, call it again.
func (c *Client) SetQuota(ctx context.Context, name string, bytes int64) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.SetQuota(ctx, name, bytes)
}
