package blockcache

import "github.com/cockroachdb/pebble/v2"

// Cache is a block cache with spare room for one large batch.
type Cache struct {
	*pebble.Cache
	spare   int    // bytes for a large batch
	release func() // ends the reservation of spare; nil while it is lent
	restore func() // undoes Withhold
	peak    int64
}

// New returns a cache with a size for blocks and memtables, and spare bytes for a large batch.
func New(size int64, spare int) *Cache {
	c := &Cache{Cache: pebble.NewCache(size + int64(spare)), spare: spare, restore: func() {}}
	c.Reclaim()
	return c
}

// Lend makes room for a large batch. The room must not be lent already.
func (c *Cache) Lend() {
	c.release()
	c.release = nil
}

// Lent reports whether Lend was called since the last Reclaim.
func (c *Cache) Lent() bool { return c.release == nil }

// Reclaim undoes Lend, if it was called.
func (c *Cache) Reclaim() {
	if c.Lent() {
		c.release = c.Reserve(c.spare)
	}
}

// Withhold shrinks the cache by so many bytes, until the next call. It is independent of Lend and Reclaim.
func (c *Cache) Withhold(bytes int64) {
	c.restore()
	c.restore = c.Reserve(int(bytes))
}

// Peak returns the greatest size that the blocks have had at any call of Peak. Only one goroutine may call it.
func (c *Cache) Peak() int64 {
	c.peak = max(c.peak, c.Size())
	return c.peak
}

// Close releases the cache. The room must not be lent.
func (c *Cache) Close() {
	c.Lend()
	c.restore()
	c.Unref()
}
