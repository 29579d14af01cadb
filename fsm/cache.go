package fsm

import (
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/fsm/valuecache"
	"github.com/manykv/manykv/sharding"
)

// Pebble takes several microseconds to find a key, even if everything is in memory. The value cache
// takes about 0.5 µs, so a node keeps as many pairs there as its memory allows.
//
// The lock of a shard's write buffer keeps the cache consistent: whoever holds it finds in the
// cache only rows that are the shard's newest. Three rules ensure that.
//
//   - Apply changes buffer and cache in one step under that lock (Data.putBuffered).
//   - Writes that bypass the buffer don't hold the lock while Pebble works. They first remove their
//     rows from the cache, and nothing is added until they are done (Data.bypass).
//   - A row that was read from Pebble is added only if it is still the newest (Data.cacheRows). Then
//     the write buffer doesn't have the key, and the buffer's epoch is the same as when the iterator
//     was opened: no rows have left the buffer or bypassed it since.
//
// Pairs of dropped buckets and of slots that were split off stay cached until TendCache removes them.
// Readers never see them, because they check bucket and slots.

// DefaultValueCacheBytes is the default size of a node's value cache: room for about 100,000 pairs
// of 256 bytes.
const DefaultValueCacheBytes = 32 << 20

// cacheItem returns the item for the row of a pair; at is its disk key.
func cacheItem(at, row []byte) valuecache.Item {
	return valuecache.Item{Bucket: layout.BucketOf(at), Key: at[layout.PairBytes:], Row: row}
}

// writeThrough updates the cache with the pairs of a batch or, with remove, takes them out of it. The
// caller is the apply goroutine and holds the lock of the write buffer.
func (d *Data) writeThrough(b *rowBatch, remove bool) {
	items := b.items[:0]
	for i := range b.rows {
		key, row := b.rows[i].Key, b.rows[i].Value
		if layout.BucketOf(key) == 0 { // the machine's own rows
			continue
		}
		if remove || b.rows[i].HeadOnly {
			row = nil
		}
		items = append(items, cacheItem(key, row))
	}
	d.cached.Write(items)
	b.items = items
}

// bypass announces that Pebble's rows are about to change without the write buffer. prepare must
// remove the affected pairs from the cache.
func (d *Data) bypass(prepare func()) {
	d.buffer.mu.Lock()
	defer d.buffer.mu.Unlock()
	d.buffer.bypassed = true
	prepare()
}

// endBypass follows bypass when Pebble has the new rows. finish may update the cache.
func (d *Data) endBypass(finish func()) {
	d.buffer.mu.Lock()
	defer d.buffer.mu.Unlock()
	d.buffer.bypassed = false
	d.buffer.endEpoch()
	finish()
}

// cacheRows calls add with the items that are still current. They were read from an iterator that was
// opened in the given epoch. It returns false if the whole iterator may be outdated.
func (d *Data) cacheRows(items []valuecache.Item, keys *pairKeys, epoch uint64, add func([]valuecache.Item)) bool {
	w := &d.buffer
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.bypassed || w.epoch != epoch {
		return false
	}
	newest := items
	if w.rows != nil || w.moving != nil {
		newest = items[:0]
		for _, item := range items {
			at := keys.of(item)
			if w.row(rowtable.Hash(at), at) == nil {
				newest = append(newest, item)
			}
		}
	}
	add(newest)
	return true
}

// pairKeys builds the disk keys of pairs in a keyspace, in a buffer that each call overwrites.
type pairKeys struct {
	keyspace sharding.Shard
	buffer   []byte
}

func (k *pairKeys) of(item valuecache.Item) []byte {
	k.buffer = layout.AppendPairKey(k.buffer[:0], k.keyspace, item.Bucket, sharding.Hash(item.Bucket, item.Key), item.Key)
	return k.buffer
}
