package valuecache

// searchShare is how many chunks a shrinking cache searches for unread pairs, for each one that it must
// free. Searching all of a large cache would take seconds, and requests are waiting for the memory.
const searchShare = 4

// Size returns the memory that the cache may use.
func (c *Cache) Size() int64 { return c.size.Load() }

// Resize changes the size, up to the one given to New. When it returns, the excess is back with the
// operating system. The caller must not be inside Table.Read.
func (c *Cache) Resize(size int64) {
	size = min(size, c.maxSize)
	if c.size.Swap(size) <= size {
		return
	}
	c.evicting.Lock()
	defer c.evicting.Unlock()
	c.freeBelow(Read, 0)
	c.freeUnread()
	first, window := c.hand, searchShare*-c.freeChunks()
	for range 2 { // the second pass spares only the pairs that were read since the first
		c.shrink(first, window, keepRead)
	}
	c.shrink(first, len(c.chunks), keepNone)
}

// freeUnread frees the chunks of which nothing was read, until the cache fits its size. Pairs that were loaded together
// are adjacent, so the chunks that shrink searches may all be in use while most others are not. The caller holds evicting.
func (c *Cache) freeUnread() {
	for id := 0; id < len(c.chunks) && c.freeChunks() < 0; id++ {
		if t := c.chunks[id].owner.Load(); t != nil && !c.chunks[id].read.Load() {
			t.evict(int32(id), keepRead)
			c.trim()
		}
	}
}

// shrink cleans a number of used chunks, or fewer if the cache then fits its size. The caller holds evicting.
func (c *Cache) shrink(first, count int, keep survivors) {
	c.trim()
	for i := 0; i < len(c.chunks) && count > 0 && c.freeChunks() < 0; i++ {
		id := (first + i) % len(c.chunks)
		if t := c.chunks[id].owner.Load(); t != nil {
			t.evict(int32(id), keep)
			c.trim()
			c.hand = (id + 1) % len(c.chunks)
			count--
		}
	}
}

// trim releases the physical memory of free chunks, as far as the size requires.
func (c *Cache) trim() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; c.resident > max(c.freeChunks(), 0); c.resident-- {
		c.setHoles(true)
		discard(c.bytesOf(c.free[len(c.free)-c.resident]))
	}
}

// setHoles turns huge pages off while there are discarded chunks between used ones, because the kernel
// would fill these holes again. The caller holds mu.
func (c *Cache) setHoles(holes bool) {
	if c.holes != holes {
		c.holes = holes
		useHugePages(c.memory, !holes)
	}
}
