package fsm

import "github.com/cockroachdb/pebble/v2"

// residentMemTables is the number of memtables under ordinary load: the one being written, and the
// one being flushed or kept for reuse.
const residentMemTables = 2

// ResidentMemTableBytes is what a store's memtables take under ordinary load, whatever its Config.
const ResidentMemTableBytes = residentMemTables * memTableBytes

// blockCache is Pebble's cache of blocks. Pebble subtracts memtables and large batches from its size,
// which would leave no room for blocks while they are flushed. So the cache is larger by that much.
// The share for a large batch is reserved except during a large move, which keeps the room for blocks
// constant. Store.largeMove guards release.
type blockCache struct {
	*pebble.Cache
	spare   int    // bytes for a large batch
	release func() // ends the reservation; nil during a large move
}

func newBlockCache(cfg Config) *blockCache {
	c := &blockCache{spare: int(min(cfg.WriteBufferBytes, maxShareBytes))}
	c.Cache = pebble.NewCache(cfg.CacheBytes + ResidentMemTableBytes + int64(c.spare))
	c.reclaim()
	return c
}

// lend makes room for a large batch.
func (c *blockCache) lend() {
	c.release()
	c.release = nil
}

// reclaim undoes lend, if it was called.
func (c *blockCache) reclaim() {
	if c.release == nil {
		c.release = c.Reserve(c.spare)
	}
}

func (c *blockCache) close() {
	c.lend()
	c.Unref()
}
