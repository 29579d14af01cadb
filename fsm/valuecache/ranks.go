package valuecache

// A chunk belongs to the bucket that has most of its bytes. Bulk writes and warming fill chunks with a single bucket,
// so the cache finds the pairs of a lower rank without looking at any others. Keys are spread over all shards,
// so a table usually finds them among its own chunks. Otherwise, warming takes them from other tables.

// Rank says how much the pairs of a bucket are worth. They displace pairs of a lower rank without a second miss.
type Rank int32

// The ranks, from the lowest to the highest.
const (
	Unread   Rank = iota
	Expected      // the bucket is about to replace one that is being read
	Read
)

const (
	// maxDisplaced limits how many chunks are cleaned for one new pair, while the table is locked.
	maxDisplaced = 2 * reservedChunks
	// growingSlotBytes is what a new pair may cost in an index that has to grow.
	growingSlotBytes = 4 * slotBytes
)

// Ranks has the rank of each bucket that is not Unread. It must not change once a table has it.
type Ranks map[uint64]Rank

// of returns the rank of a bucket. Without any ranks, no bucket is worth less than another.
func (r Ranks) of(bucket uint64) Rank {
	if len(r) == 0 {
		return Read
	}
	return r[bucket]
}

// majority finds the bucket that has most of a chunk's bytes, if there is one (Boyer and Moore's vote).
type majority struct {
	bucket uint64
	lead   int
}

func (m *majority) vote(bucket uint64, bytes int) {
	if bucket == m.bucket {
		m.lead += bytes
		return
	}
	m.lead -= bytes
	if m.lead < 0 {
		*m = majority{bucket, -m.lead}
	}
}

func (t *Table) rankOfChunk(id int32) Rank { return t.ranks.of(t.cache.chunks[id].majority.bucket) }

// SetRanks replaces the ranks of the table's buckets.
func (t *Table) SetRanks(ranks Ranks) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ranks = ranks
	lowest := Read
	for _, id := range t.chunks {
		lowest = min(lowest, t.rankOfChunk(id))
	}
	t.lowest.Store(int32(lowest))
}

// canDisplace reports whether the table may have chunks of a lower rank.
func (t *Table) canDisplace(rank Rank) bool { return Rank(t.lowest.Load()) < rank }

// Displaceable returns the size of the table's chunks of a lower rank.
func (t *Table) Displaceable(rank Rank) (bytes int64) {
	if !t.canDisplace(rank) {
		return 0
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, id := range t.chunks {
		if t.rankOfChunk(id) < rank {
			bytes += int64(t.cache.chunkBytes)
		}
	}
	return bytes
}

// Admit is Cache.Admit for items of one bucket. It admits all of them if they can displace others.
func (t *Table) Admit(items []Item) []Item {
	if len(items) > 0 && t.canDisplace(Read) {
		t.mu.RLock()
		rank := t.ranks.of(items[0].Bucket)
		t.mu.RUnlock()
		if t.canDisplace(rank) {
			return items
		}
	}
	return t.cache.Admit(items)
}

// makeRoom reports whether a full cache can take a new entry, because the table has pairs of a lower rank. It
// displaces those only when the head is full.
func (t *Table) makeRoom(size int, bucket uint64) bool {
	if !t.canDisplace(Read) { // spares most writes the look-up
		return false
	}
	rank := t.ranks.of(bucket)
	if !t.canDisplace(rank) {
		return false
	}
	if t.fitsHead(size) {
		return true
	}
	for range maxDisplaced {
		if t.cache.HasRoom() || !t.displace(rank) {
			break
		}
	}
	return t.fitsHead(size) || t.cache.HasRoom()
}

// displace removes the pairs below a rank from the next chunk that belongs to one of their buckets. It prefers
// the lowest rank, and returns false if there is no such chunk.
func (t *Table) displace(rank Rank) bool {
	for ; t.canDisplace(rank); t.lowest.Add(1) {
		lowest := Rank(t.lowest.Load())
		for range t.chunks {
			t.hand = (t.hand + 1) % len(t.chunks)
			if id := t.chunks[t.hand]; t.rankOfChunk(id) <= lowest {
				t.clean(id, keepAll, lowest+1)
				return true
			}
		}
	}
	return false
}

// MakeRoom displaces pairs below a rank from any table, until the cache has room or none are left. It returns the
// result of HasRoom. The caller must not be inside Table.Read.
func (c *Cache) MakeRoom(rank Rank) bool {
	if want := reservedChunks + 1 + int(c.promised.Load()); c.freeChunks() < want {
		c.evicting.Lock()
		defer c.evicting.Unlock()
		c.freeBelow(rank, want)
	}
	return c.HasRoom()
}

// MakeRoomFor is MakeRoom for items that Table.Write is about to add. Other callers make their room in addition
// to this one, until done is called.
func (c *Cache) MakeRoomFor(rank Rank, items []Item) (done func()) {
	bytes := 0
	for _, item := range items {
		bytes += entrySize(len(item.Key)+len(item.Row)) + growingSlotBytes
	}
	chunks := int64((bytes + c.chunkBytes - 1) / c.chunkBytes)
	c.promised.Add(chunks)
	c.MakeRoom(rank)
	return func() { c.promised.Add(-chunks) }
}

// freeBelow tries to have a number of free chunks, by displacing pairs below a rank. The lowest rank goes first, and
// the tables take turns. The caller holds evicting.
func (c *Cache) freeBelow(rank Rank, want int) {
	for below := Unread + 1; below <= rank; below++ {
		for futile := 0; futile < len(c.chunks) && c.freeChunks() < want; futile++ {
			c.turn = (c.turn + 1) % len(c.chunks)
			if t := c.chunks[c.turn].owner.Load(); t != nil && t.canDisplace(below) {
				t.evictBelow(below)
				c.trim()
				futile = -1
			}
		}
	}
}

// evictBelow is displace for a caller without the lock.
func (t *Table) evictBelow(rank Rank) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.displace(rank)
}

// losses counts the bytes of pairs that were evicted or left out, by bucket. Most follow one of the same bucket.
type losses struct {
	earlier   map[uint64]int64
	last      uint64
	lastBytes int64
}

func (l *losses) note(bucket uint64, bytes int) {
	if bucket != l.last {
		l.endRun()
		l.last = bucket
	}
	l.lastBytes += int64(bytes)
}

func (l *losses) endRun() {
	if l.lastBytes == 0 {
		return
	}
	if l.earlier == nil {
		l.earlier = make(map[uint64]int64)
	}
	l.earlier[l.last] += l.lastBytes
	l.lastBytes = 0
}

// TakeLost returns the bytes of each bucket that were evicted, or not added for lack of room, since the last call.
func (t *Table) TakeLost() map[uint64]int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lost.endRun()
	lost := t.lost.earlier
	t.lost = losses{}
	return lost
}
