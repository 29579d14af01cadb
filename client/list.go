package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
)

// Page is one part of a listing.
type Page struct {
	Keys []string
	Next uint64 // cursor of the next page for ListKeys and Pages; 0 at the end
}

// Keys iterates over the keys that begin with prefix, or over all keys if it is "". It stops after the
// first error.
//
// Keys are stored, and listed, in the order of their hashes. So the nodes examine every key of the bucket,
// whatever the prefix, but send only those that match. In an ordered bucket, they examine only the
// matching keys, and the order is unspecified: see SortedKeys. All shards are searched in parallel. Keys
// that are set or deleted during the listing may be missing; every other key is listed once. If the bucket
// is replaced after the first key, the listing yields no keys of the new contents, and may end with ErrBucketReplaced.
//
// If ctx has no deadline, Config.Timeout applies to each request, not to the whole listing.
func (b *Bucket) Keys(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return listPinned(b, func(b *Bucket) iter.Seq2[string, error] {
		return keysOf(b.keyPages(ctx, coordinator.Filter{Prefix: prefix, Order: coordinator.AnyOrder}))
	})
}

// Pairs is Keys with values, which it reads in batches. The values of a batch share one buffer, so
// clone a value if you retain only a few.
func (b *Bucket) Pairs(ctx context.Context, prefix string) iter.Seq2[kv.Pair, error] {
	f := coordinator.Filter{Prefix: prefix}
	if prefix != "" { // all values are read faster in the order in which they are stored
		f.Order = coordinator.AnyOrder
	}
	return listPinned(b, func(b *Bucket) iter.Seq2[kv.Pair, error] {
		return b.pairsOf(ctx, b.keyPages(ctx, f))
	})
}

// keyPages is search for keys, from the beginning.
func (b *Bucket) keyPages(ctx context.Context, f coordinator.Filter) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		for p, err := range b.search(ctx, 0, f) {
			if !yield(p.Keys, err) {
				return
			}
		}
	}
}

func keysOf(pages iter.Seq2[[]string, error]) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for keys, err := range pages {
			if err != nil {
				yield("", err)
				return
			}
			for _, key := range keys {
				if !yield(key, nil) {
					return
				}
			}
		}
	}
}

func (b *Bucket) pairsOf(ctx context.Context, pages iter.Seq2[[]string, error]) iter.Seq2[kv.Pair, error] {
	return func(yield func(kv.Pair, error) bool) {
		for keys, err := range pages {
			if err != nil {
				yield(kv.Pair{}, err)
				return
			}
			if !b.yieldPairs(ctx, keys, yield) {
				return
			}
		}
	}
}

// yieldPairs yields the pairs of the keys that still exist in a pinned bucket.
func (b *Bucket) yieldPairs(ctx context.Context, keys []string, yield func(kv.Pair, error) bool) (more bool) {
	more, err := newPartialRead(keys).readLarge(ctx, b, 0, len(keys), func(pairs []*kv.Pair) bool {
		defer clear(pairs) // a page's values may not fit in memory together
		return !slices.ContainsFunc(pairs, func(p *kv.Pair) bool { return p != nil && !yield(*p, nil) })
	})
	if err != nil {
		yield(kv.Pair{}, err)
	}
	return more
}

// inHalves calls call with all keys or, if that is too large, with each half.
func inHalves(keys []string, call func(keys []string) error) error {
	err := call(keys)
	if !errors.Is(err, kv.ErrTooLarge) || len(keys) < 2 {
		return err
	}
	half := len(keys) / 2
	if err := inHalves(keys[:half], call); err != nil {
		return err
	}
	return inHalves(keys[half:], call)
}

// Pages is Keys in pages of about 1,000 keys, always in the order of their hashes. cursor is 0 at the
// start, or the Next of the last page to resume an interrupted listing. The index of an ordered bucket
// helps in shards where at most 4,000 keys have the prefix. A cursor from other contents or
// another cluster yields ErrBucketReplaced.
func (b *Bucket) Pages(ctx context.Context, prefix string, cursor uint64) iter.Seq2[Page, error] {
	return listPinned(b, func(b *Bucket) iter.Seq2[Page, error] {
		return b.pages(ctx, prefix, cursor)
	})
}

// ID returns the cluster's ID and the bucket's number, which is never reused, not even for a new
// bucket of the same name or in another cluster. The number belongs to the contents, so it changes when
// a call finds that the bucket was replaced. sharding.HashString of that number and a key is the key's hash.
// Both are 0 until a call has looked a Client.LazyBucket up.
func (b *Bucket) ID() (cluster, bucket uint64) {
	if b.handle() == 0 {
		return 0, 0
	}
	return b.conn.coord.Map().Cluster, bucketid.Of(b.handle())
}

// Count returns how many keys begin with prefix, "" for all. The nodes examine the same keys as
// for Keys, but send only counts.
func (b *Bucket) Count(ctx context.Context, prefix string) (int, error) {
	return b.count(ctx, coordinator.Filter{Prefix: prefix, Order: coordinator.AnyOrder})
}

func (b *Bucket) count(ctx context.Context, f coordinator.Filter) (int, error) {
	f.Count = true
	return readPinned(b, func(b *Bucket) (n int, _ error) {
		for p, err := range b.search(ctx, 0, f) {
			if err != nil {
				return 0, err
			}
			n += p.Count
		}
		return n, nil
	})
}

// DeletePrefix deletes the keys that begin with prefix and returns how many it deleted. Keys that
// are set meanwhile may remain. After an error, call it again to delete the rest. An empty prefix
// returns kv.ErrInvalid: use Client.DeleteBucket to delete all keys.
//
// It reports its start and its outcome to the cluster's audit trail. If nodes hang, the second
// report can take up to 2 s after ctx has ended.
func (b *Bucket) DeletePrefix(ctx context.Context, prefix string) (deleted int, err error) {
	if prefix == "" {
		return 0, fmt.Errorf("%w prefix \"\": every key begins with it; DeleteBucket deletes all of them", kv.ErrInvalid)
	}
	report := wire.AuditRequest{Op: wire.AuditDeletePrefix, Detail: fmt.Sprintf("prefix=%.200q", prefix)}
	return b.deleteAll(ctx, coordinator.Filter{Prefix: prefix, Order: coordinator.AnyOrder}, report)
}

// deleteAll deletes the keys that pass a filter, and reports that to the audit trail.
func (b *Bucket) deleteAll(ctx context.Context, f coordinator.Filter, report wire.AuditRequest) (deleted int, err error) {
	if err := b.awaitHandle(ctx); err != nil {
		return 0, err
	}
	report.Bucket = b.name
	if err := b.c.report(ctx, report); err != nil {
		return 0, err
	}
	defer func() {
		report.Detail = fmt.Sprintf("keys=%d %s", deleted, report.Detail)
		b.c.reportEnd(ctx, report, err)
	}()
	for {
		pinned := b.Pinned()
		deleted, err = pinned.deleteListed(ctx, f)
		if deleted > 0 || !b.canRestart(pinned, err) {
			return deleted, err
		}
	}
}

func (b *Bucket) deleteListed(ctx context.Context, f coordinator.Filter) (deleted int, _ error) {
	for keys, err := range b.keyPages(ctx, f) {
		if err == nil {
			err = inHalves(keys, func(keys []string) error {
				err := b.DeleteMany(ctx, keys)
				if err == nil {
					deleted += len(keys)
				}
				return err
			})
		}
		if err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}
