package transfer

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// source is a bucket that can be listed and read, like a client.Bucket.
type source interface {
	Lister
	Getter
}

// Items reads keys with their types and TTLs. If the cluster does not support that, its values are strings that
// never expire.
func Items(ctx context.Context, from Getter, keys []string) ([]*kv.Item, error) {
	items, err := from.Items(ctx, keys)
	if !errors.Is(err, kv.ErrInvalid) {
		return items, err
	}
	pairs, err := from.GetMany(ctx, keys) // fails, too, if a key is invalid
	items = make([]*kv.Item, len(pairs))
	for i, p := range pairs {
		if p != nil {
			items[i] = &kv.Item{Value: p.Value}
		}
	}
	return items, err
}

// items returns a function that calls Items and retries transient errors.
func (c Config) items(from Getter) func(context.Context, []string) ([]*kv.Item, error) {
	return func(ctx context.Context, keys []string) (items []*kv.Item, err error) {
		err = Retry(ctx, c.Timeout, func(ctx context.Context) error {
			items, err = Items(ctx, from, keys)
			return err
		})
		return items, err
	}
}

// expiryOf returns when an item that was just read expires, to the millisecond; the zero time means
// never.
func expiryOf(item *kv.Item) time.Time {
	if item.TTL == 0 {
		return time.Time{}
	}
	return time.Now().Add(item.TTL + time.Millisecond - 1).UTC().Truncate(time.Millisecond)
}

func hasExpired(r records.Record) bool { return !r.Expiry.IsZero() && time.Until(r.Expiry) <= 0 }

// unexpired returns the pairs of a batch that have not expired, and leaves the batch unchanged.
func unexpired(batch []records.Record) []records.Record {
	if !slices.ContainsFunc(batch, hasExpired) {
		return batch
	}
	return slices.DeleteFunc(slices.Clone(batch), hasExpired)
}

// imported counts the pairs that an import has written. It is safe for concurrent use.
type imported struct{ keys, bytes atomic.Int64 }

// write calls set with the pairs that have not expired, and returns the number of the others.
func (n *imported) write(pairs []records.Record, set func([]records.Record) error) (expired int64, err error) {
	left := unexpired(pairs)
	if len(left) > 0 {
		if err := set(left); err != nil {
			return 0, err
		}
	}
	n.keys.Add(int64(len(left)))
	n.bytes.Add(totalSize(left, recordSize))
	return int64(len(pairs) - len(left)), nil
}

func (n *imported) figures(start time.Time) *PairFigures {
	return newPairFigures(n.keys.Load(), n.bytes.Load(), time.Since(start))
}

// setRecords sets pairs, each with its expiry.
func setRecords(ctx context.Context, to setter, batch []records.Record) error {
	changes := make([]kv.Change, len(batch))
	for i := range batch {
		r := &batch[i]
		changes[i] = r.Change()
		if !r.Expiry.IsZero() {
			changes[i].TTL = max(time.Until(r.Expiry), time.Millisecond) // it may have expired since it was checked
		}
	}
	return set(ctx, to, changes)
}

// set applies changes that set pairs.
func set(ctx context.Context, to setter, changes []kv.Change) error {
	if slices.ContainsFunc(changes, func(c kv.Change) bool { return c.TTL != 0 || c.Type != kv.TypeString }) {
		return to.ChangeMany(ctx, changes)
	}
	pairs := make([]kv.Pair, len(changes)) // every version of the cluster supports SetMany
	for i := range changes {
		pairs[i] = kv.Pair{Key: changes[i].Key, Value: changes[i].Value}
	}
	return to.SetMany(ctx, pairs)
}
