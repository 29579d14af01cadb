package client

import (
	"context"
	"fmt"
	"time"

	"github.com/manykv/manykv/kv"
)

// Expiring returns the same bucket with a TTL from 1 ms to kv.MaxTTL for every pair that Set,
// SetMany, CompareAndSwap, CompareAndSwapMany or a Writer writes.
// Pairs expire up to 0.1 s late, never early, and the TTL also counts while the cluster is down.
// A TTL of 0 means that pairs never expire.
//
// Downtime is measured with the wall clocks of a shard's replicas. If only two have returned and they
// disagree, the earlier clock counts, so pairs may expire late. A shard with one replica, and a stale
// read from a node that has restarted alone, rely on that node's clock.
//
// Increment, IncrementMany and Update use the TTL for a key that they create. Change and ChangeMany use it for each
// kv.ChangeSet that has none of its own; a kv.ChangeTTL keeps its meaning.
//
// In the original bucket, writing a pair removes its expiry; Increment and Update keep it.
func (b *Bucket) Expiring(ttl time.Duration) *Bucket {
	at := *b
	at.ttl = ttl
	return &at
}

// checkTTL is kv.CheckTTL, and also refuses what is probably a number without its unit, such as 3600. TTLs that are read
// are whole milliseconds, so they pass.
func checkTTL(ttl time.Duration) error {
	if ttl > 0 && ttl < time.Millisecond {
		return fmt.Errorf("%w: a TTL of %v, want at least 1ms; a time.Duration needs a unit, as in %d*time.Second", kv.ErrInvalid, ttl, int64(ttl))
	}
	return kv.CheckTTL(ttl)
}

// Items returns one element for each key, in the order of keys: the value with its version, type and
// remaining TTL, or nil if the key does not exist. Repeated keys are as for GetMany.
func (b *Bucket) Items(ctx context.Context, keys []string) (items []*kv.Item, err error) {
	ctx, call := b.begin(ctx, "get-items", len(keys))
	defer call.end(&err)
	if err := b.c.checkOpen(); err != nil {
		return nil, err
	}
	return readDistinct(b.sizes, b.c.cfg.Limits, keys, itemValue, func(keys []string) ([]*kv.Item, error) {
		return withHandle(ctx, b, b.level, func(handle uint64) ([]*kv.Item, error) { return b.reads.Items(ctx, handle, keys) })
	})
}

// Change applies several changes atomically. If a checked key has another version than expected, it
// applies none and returns kv.ErrConflict. Versions come from Items, GetVersion, CompareAndSwap and
// Change. A field that would have no effect, such as a Version without Check, is kv.ErrInvalid.
//
// All keys must share a slot. In a bucket with hash tags (kv.BucketOptions), keys with the same text
// in braces do, such as "{user7}:name" and "{user7}:mail". There may be kv.MaxChanges changes, with
// 32 MiB of keys and values (kv.Limits.BatchBytes). The stored values that they check, delete
// or give a TTL may have kv.MaxTouchedBytes in total; otherwise the error is kv.ErrTooLarge. A key may
// occur several times: all checks come first, and then the changes are made in order.
//
// The result is the new version of the keys that were set or, if all changes delete, the number of
// deleted pairs. It is 0 if an unchecked value of about 256 KiB or more had to be sent again after a
// lost response: the value is set, but its version is unknown. Other errors are as for Set.
func (b *Bucket) Change(ctx context.Context, changes ...kv.Change) (result uint64, err error) {
	if len(changes) == 0 {
		return 0, b.c.checkOpen()
	}
	ctx, call := b.begin(ctx, "change", len(changes))
	defer call.end(&err)
	changes, err = b.prepareChanges(changes)
	if err != nil {
		return 0, err
	}
	return withHandle(ctx, b, kv.Linearizable, func(handle uint64) (uint64, error) {
		return b.conn.write.Change(ctx, handle, changes)
	})
}

// ChangeMany applies changes to any number of keys, each on its own. Unlike with Change, the keys
// need not share a slot, and versions cannot be checked. Use it, for example, to set pairs with
// different TTLs. Errors are as for SetMany.
//
// A call is sent in several parts if, in one shard, it deletes or gives a TTL to more than
// kv.MaxTouchedBytes of values, or needs more than codec.MaxCallResults log entries (at least 8 MiB of
// changes). If one part fails, the later ones are not applied.
func (b *Bucket) ChangeMany(ctx context.Context, changes []kv.Change) (err error) {
	if len(changes) == 0 {
		return b.c.checkOpen()
	}
	ctx, call := b.begin(ctx, "change-many", len(changes))
	defer call.end(&err)
	changes, err = b.prepareChanges(changes)
	if err != nil {
		return err
	}
	return b.do(ctx, kv.Linearizable, func(handle uint64) error {
		return b.conn.write.ChangeMany(ctx, handle, changes)
	})
}
