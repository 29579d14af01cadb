package coordinator

import (
	"context"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/sharding"
)

const (
	// PageKeys is how many keys a list returns at once: enough to make the cost of the round trip
	// negligible.
	PageKeys = 1000
	// PageBytes is the size at which a node ends a page of a list or of the answer to a get-many: a
	// small part of its memory budget, but large enough to make the cost of the round trip
	// negligible.
	PageBytes = 4 << 20
)

// These types of package wire are part of a Coordinator's interface.
type (
	// Filter selects the keys of a list.
	Filter = wire.Filter
	// Page is a page of a list.
	Page = wire.Page
	// WatchPart is the position of a watch in a shard.
	WatchPart = wire.WatchPart
)

// The orders of a Filter.
const (
	ByHash   = wire.ByHash
	ByKey    = wire.ByKey
	AnyOrder = wire.AnyOrder
)

// FromNow as WatchPart.After selects only later events.
const FromNow = wire.FromNow

// listing is the list of one shard's keys in progress.
type listing struct {
	filter wire.Filter
	cursor uint64
	most   int // maximum number of keys

	unfiltered bool // the last node does not support filters
	page       wire.Page
}

// List returns keys of a bucket in the order of their hashes, beginning at cursor: 0 for the first
// page. next is the cursor of the next page, or 0 at the end. A page has about PageKeys keys; fewer
// only at the end, or if it would exceed PageBytes. A list is not a snapshot: it returns keys that
// are set or deleted meanwhile once or not at all, and all others exactly once.
func (r *Reader) List(ctx context.Context, bucket, cursor uint64) (keys []string, next uint64, err error) {
	for next, size := cursor, 0; ; {
		p, err := r.listShard(ctx, bucket, &listing{cursor: next, most: PageKeys - len(keys)})
		if err != nil {
			return nil, 0, err
		}
		keys, next = append(keys, p.Keys...), p.Next
		for _, key := range p.Keys {
			size += len(key)
		}
		if next == 0 || len(keys) >= PageKeys || size >= PageBytes {
			return keys, next, nil
		}
	}
}

// ListFiltered returns the keys from the cursor on that match a filter. It searches only the
// cursor's shard, and only as far as a node does in one request, so a page may be empty although
// others follow.
func (r *Reader) ListFiltered(ctx context.Context, bucket, cursor uint64, f wire.Filter) (wire.Page, error) {
	if err := f.Check(r.c.cfg.Limits); err != nil {
		return wire.Page{}, err
	}
	p, err := r.listShard(ctx, bucket, &listing{filter: f, cursor: cursor, most: PageKeys})
	return checkOrder(&f, p, err)
}

func (r *Reader) listShard(ctx context.Context, bucket uint64, l *listing) (wire.Page, error) {
	b := &batch{c: r.c, reader: r, op: wire.OpList, bucket: bucket, size: 1, list: l}
	err := b.read(ctx)
	return l.page, err
}

// hashesOfSlot is the number of hashes in a slot.
const hashesOfSlot = 1 << 64 / sharding.Slots

// afterSlot returns the first hash after a slot: 0, by overflow, after the last.
func afterSlot(slot uint16) uint64 { return (uint64(slot) + 1) * hashesOfSlot }
