package client

import (
	"context"
	"fmt"
	"iter"

	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// SetOrdered makes a bucket ordered (see kv.BucketOptions), or removes that option. Ranges can be listed when
// it returns. The replicas build the index in the background; until they are done, which BucketInfo tells,
// listings are correct but slower.
//
// It returns kv.ErrNoSuchStore if the bucket does not exist. After kv.ErrUnknown, call it again.
func (c *Client) SetOrdered(ctx context.Context, name string, ordered bool) error {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.SetOrdered(ctx, name, ordered)
}

// BucketInfo returns the options of a bucket, and whether its index is complete. It returns
// kv.ErrNoSuchStore if the bucket does not exist.
func (c *Client) BucketInfo(ctx context.Context, name string) (kv.BucketInfo, error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.BucketInfo(ctx, name)
}

// OneSlotByDefault reports whether a new bucket with this name gets one slot, unless it is created with the option Spread.
// It does if the Redis port serves the name. Ask this before you fill a bucket that will take the name later.
func (c *Client) OneSlotByDefault(ctx context.Context, name string) (bool, error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	return c.conn().store.OneSlotByDefault(ctx, name)
}

// Ordered reports whether the bucket is ordered now. It costs as much as reading one key.
func (b *Bucket) Ordered(ctx context.Context) (bool, error) {
	return scan.IsOrdered(ctx, b.list)
}

// RangeKeys iterates over the keys of a range in byte order. It merges the keys of all shards as they
// arrive, so memory does not depend on the size of the range. It stops after the first error; to resume,
// list r.After(last key). The error is kv.ErrInvalid if the bucket is not ordered.
//
// As with Keys, keys that are set or deleted meanwhile may be missing, and Config.Timeout applies to each request.
func (b *Bucket) RangeKeys(ctx context.Context, r kv.Range) iter.Seq2[string, error] {
	return keysOf(b.RangePages(ctx, r))
}

// RangePairs is RangeKeys with values, which it reads as Pairs does.
func (b *Bucket) RangePairs(ctx context.Context, r kv.Range) iter.Seq2[kv.Pair, error] {
	return listPinned(b, func(b *Bucket) iter.Seq2[kv.Pair, error] {
		return b.pairsOf(ctx, b.RangePages(ctx, r))
	})
}

// CountRange returns the number of keys in a range. It returns kv.ErrInvalid if the bucket is not ordered.
func (b *Bucket) CountRange(ctx context.Context, r kv.Range) (int, error) {
	return b.count(ctx, scan.RangeFilter(r))
}

// DeleteRange is DeletePrefix for a range. It returns kv.ErrInvalid if the bucket is not ordered, or if r is
// the zero value: use Client.DeleteBucket to delete all keys.
func (b *Bucket) DeleteRange(ctx context.Context, r kv.Range) (deleted int, err error) {
	if r == (kv.Range{}) {
		return 0, fmt.Errorf("%w range: it has no prefix and no bound; DeleteBucket deletes all keys", kv.ErrInvalid)
	}
	detail := fmt.Sprintf("prefix=%.150q from=%.150q to=%.150q", r.Prefix, r.From, r.To)
	return b.deleteAll(ctx, scan.RangeFilter(r), wire.AuditRequest{Op: wire.AuditDeleteRange, Detail: detail})
}

// RangePages is RangeKeys in pages of 1 to 1,000 keys.
func (b *Bucket) RangePages(ctx context.Context, r kv.Range) iter.Seq2[[]string, error] {
	return listPinned(b, func(b *Bucket) iter.Seq2[[]string, error] {
		if err := b.awaitHandle(ctx); err != nil {
			return func(yield func([]string, error) bool) { yield(nil, err) }
		}
		return scan.Range(ctx, b.conn.coord.Map(), b.list, r, 0)
	})
}
