package shardmem

import (
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/fsm/valuecache"
	"github.com/manykv/manykv/sharding"
)

// A pair enters the value cache in three ways: a write passes through it, a reader offers what it has read
// from Pebble, or the store warms it.

// maxKeptItems is the maximum length of a list of items that is kept for the next write.
const maxKeptItems = 4096

// Item returns the item for the row of a pair; at is its disk key.
func Item(at, row []byte) valuecache.Item {
	return valuecache.Item{Bucket: layout.BucketOf(at), Key: at[layout.PairBytes:], Row: row}
}

// writeThrough updates the cache with the pairs among some rows or, with remove, takes them out of it. The
// caller holds mu.
func (r *Rows) writeThrough(rows []rowtable.Write, remove bool) {
	items := r.items[:0]
	for i := range rows {
		key, row := rows[i].Key, rows[i].Value
		if layout.BucketOf(key) == 0 { // the machine's own rows
			continue
		}
		if remove || rows[i].HeadOnly {
			row = nil
		}
		items = append(items, Item(key, row))
	}
	r.cached.Write(items)
	clear(items)
	r.items = items
	if len(items) > maxKeptItems {
		r.items = nil
	}
}

// Source describes the iterator from which pairs were read.
type Source struct {
	Keyspace sharding.Shard
	Epoch    Epoch // from before the iterator was opened

	key []byte // memory for disk keys
}

// Offer caches those of the admitted items (Room.Admit) that are still current. It reorders items, and returns false if the
// whole iterator may be outdated.
func (r *Rows) Offer(items []valuecache.Item, from *Source) bool {
	return r.addCurrent(items, from, r.cached.Add)
}

// Warm is Offer for items that are not admitted. It uses free room, and that of lower ranks.
func (r *Rows) Warm(items []valuecache.Item, from *Source) bool {
	return r.addCurrent(items, from, r.cached.Write)
}

// WarmBuffered caches the buffered pairs of some buckets, unless they reach Pebble meanwhile. So it must precede the
// iterator that warms these buckets.
func (r *Rows) WarmBuffered(buckets map[uint64]bool) {
	var items [1]valuecache.Item
	warm := func(key, _ []byte) {
		if !buckets[layout.BucketOf(key)] {
			return
		}
		if newest := r.find(rowtable.Hash(key), key); !newest.Deleted() {
			items[0] = Item(key, newest.Value())
			r.cached.Write(items[:])
		}
	}
	if !r.EachBuffered(warm) { // one of the buffer's two tables has left it
		r.EachBuffered(warm)
	}
}

func (r *Rows) addCurrent(items []valuecache.Item, from *Source, add func([]valuecache.Item)) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.bypassed || r.epoch != from.Epoch {
		return false
	}
	current := items
	if r.newest != nil || r.moving != nil {
		current = items[:0]
		for _, item := range items {
			at := from.diskKey(item.Bucket, sharding.Hash(item.Bucket, item.Key), item.Key)
			if r.find(rowtable.Hash(at), at) == nil {
				current = append(current, item)
			}
		}
	}
	add(current)
	return true
}

// diskKey returns the disk key of a pair. It is valid until the next call.
func (s *Source) diskKey(bucket, hash uint64, key []byte) []byte {
	s.key = layout.AppendPairKey(s.key[:0], s.Keyspace, bucket, hash, key)
	return s.key
}

// Prune removes pairs from the cache; see valuecache.Table.Purge. That is always safe, so it needs no lock.
func (r *Rows) Prune(remove func(bucket uint64, key []byte) bool, proceed func() bool) {
	r.cached.Purge(remove, proceed)
}

// Room is the part of a shard's cache that decides which pairs are worth keeping. It cannot add any.
type Room interface {
	Admit(items []valuecache.Item) []valuecache.Item
	SetRanks(ranks valuecache.Ranks)
	Displaceable(rank valuecache.Rank) (bytes int64)
	TakeLost() map[uint64]int64
}

// Room returns that part. It needs no lock.
func (r *Rows) Room() Room { return r.cached }
