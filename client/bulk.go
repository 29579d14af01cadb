package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"

	"github.com/manykv/manykv/internal/chunk"
	"github.com/manykv/manykv/internal/resend"
	"github.com/manykv/manykv/kv"
)

// bulkBatchBytes keeps a batch small enough to cross a slow link within the default timeout, and to
// be held for Retry beside many others.
const bulkBatchBytes = 4 << 20

// GetBulk is GetMany for any number of keys and any total size. It reads one batch after another,
// and returns all pairs or an error. If ctx has no deadline, Config.Timeout applies to each batch.
// If the bucket is replaced meanwhile, it starts over.
//
// The whole result must fit in memory, with a copy of a value for each repetition of its key.
// Pairs iterates over a bucket that doesn't.
func (b *Bucket) GetBulk(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	if err := cmp.Or(b.c.checkOpen(), b.c.bulkLimits().CheckKeys(keys)); err != nil {
		return nil, err
	}
	return readDistinct(b.sizes, b.c.bulkLimits(), keys, pairValue, func(some []string) ([]*kv.Pair, error) {
		return readPinned(b, func(b *Bucket) ([]*kv.Pair, error) { return b.getBatches(ctx, some, len(keys)) })
	})
}

// getBatches reads keys from a pinned bucket. Its error says how many the caller has named, with repetitions.
func (b *Bucket) getBatches(ctx context.Context, keys []string, named int) ([]*kv.Pair, error) {
	r, done := newPartialRead(keys), 0
	for from, to := range b.c.batches(len(keys), func(i int) int { return len(keys[i]) }) {
		_, err := r.readLarge(ctx, b, from, to, func(pairs []*kv.Pair) bool {
			done += len(pairs)
			return true
		})
		if err != nil {
			return nil, fmt.Errorf("get-bulk of %d keys stopped after %d; the next batch failed: %w", named, done, err)
		}
	}
	return r.pairs, nil
}

// SetBulk is SetMany for any number of pairs and any total size. It checks all pairs, and then writes
// one batch after another, so the last value of a repeated key wins. If ctx has no deadline,
// Config.Timeout applies to each batch.
//
// It stops at the first batch that fails. The *kv.BatchError has an outcome for each of pairs; those
// of later batches are not applied. Pass unknown outcomes to Client.Settle first, and then call
// SetBulk with the result of kv.NotApplied. All batches go to the same contents; see ErrBucketReplaced.
func (b *Bucket) SetBulk(ctx context.Context, pairs []kv.Pair) error {
	if err := cmp.Or(b.c.checkOpen(), checkTTL(b.ttl), b.c.bulkLimits().CheckPairs(pairs)); err != nil {
		return err
	}
	return b.writeBatches(resend.Write{
		Op:      "set-many",
		Size:    len(pairs),
		Batches: b.c.batches(len(pairs), func(i int) int { return len(pairs[i].Key) + len(pairs[i].Value) }),
	}, func(b *Bucket, positions []int) error { return b.SetMany(ctx, resend.Pick(pairs, positions)) })
}

// DeleteBulk is DeleteMany for any number of keys. Batches and errors are as for SetBulk.
func (b *Bucket) DeleteBulk(ctx context.Context, keys []string) error {
	if err := cmp.Or(b.c.checkOpen(), b.c.bulkLimits().CheckKeys(keys)); err != nil {
		return err
	}
	return b.writeBatches(resend.Write{
		Op:      "delete-many",
		Size:    len(keys),
		Batches: b.c.batches(len(keys), func(i int) int { return len(keys[i]) }),
	}, func(b *Bucket, positions []int) error { return b.DeleteMany(ctx, resend.Pick(keys, positions)) })
}

// writeBatches sends all batches of a write to the same contents.
func (b *Bucket) writeBatches(w resend.Write, send func(b *Bucket, positions []int) error) error {
	for {
		pinned := b.Pinned()
		w.Send = func(positions []int) error { return send(pinned, positions) }
		if err := w.Run().Err(); !b.canRestart(pinned, err) {
			return err
		}
	}
}

// exceedsLimit reports whether a batch of several keys was too large. A write that was sent does not
// count: a node has lower limits than the client, and would refuse a bulk call too.
func exceedsLimit(err error, keys int) bool {
	if keys < 2 || !errors.Is(err, kv.ErrTooLarge) {
		return false
	}
	_, sent := errors.AsType[*kv.BatchError](err)
	return !sent
}

// suggestBulk names the call that avoids an error. Guests and commands pass the text on, so it says whose call that is.
func suggestBulk(err error, call string) error {
	return fmt.Errorf("%w; the Go client's %s has no such limit", err, call)
}

// bulkLimits returns the client's limits without those of a batch.
func (c *Client) bulkLimits() kv.Limits {
	limits := c.cfg.Limits
	limits.BatchKeys, limits.BatchBytes, limits.AnswerBytes = math.MaxInt, math.MaxInt, math.MaxInt
	return limits
}

// batches yields the bounds of the batches for n items of the given sizes.
func (c *Client) batches(n int, bytes func(i int) int) iter.Seq2[int, int] {
	limits := c.cfg.Limits
	return chunk.Slice(n, limits.BatchKeys, min(limits.BatchBytes, bulkBatchBytes), func(i int) (int, int) { return 1, bytes(i) })
}
