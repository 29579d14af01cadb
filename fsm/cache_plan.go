package fsm

import (
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/fsm/internal/demand"
	"github.com/manykv/manykv/fsm/valuecache"
)

// This file decides what a shard reads into the cache next; cache_warm.go reads it.
//
// Buckets that are being read come first, and then those that are about to replace one. Each has a pass of its own,
// which may displace lower ranks. After a start or a restore, a pass over the whole shard fills the room that is left.
// A pass that runs out of room continues when there is more. A finished one starts over only if the cache has lost
// a share of its pairs, and has room for many.

const (
	// rewarmShare is the fraction of the cache that must be available for a pass to start over. Readers fill less room.
	rewarmShare = 16
	// lostShare is the fraction of a pass that must have been lost. Otherwise a growing bucket would be read again and again.
	lostShare = 32
)

// warming is the progress of warming the cache with a shard. Only warmCache uses it.
type warming struct {
	ranking *demand.Ranking  // the one that the shard's cache has
	whole   pass             // it skips the buckets whose own pass has finished
	passes  map[uint64]*pass // by bucket
	lost    map[uint64]int64 // the bytes that each bucket has lost since its last pass began
	skipped int64            // bytes of pairs that were too large for the cache, since the queue was last empty
	queue   []*pass          // the passes that can continue, in order
	missed  time.Time        // when readers were last seen to miss keys of their buckets
}

// pass is a scan of one bucket, or of the whole shard.
type pass struct {
	bucket  uint64 // 0 for the whole shard
	rank    valuecache.Rank
	begun   bool   // the bucket's buffered pairs have been cached
	next    Place  // "" if it has finished
	read    int64  // bytes so far
	refused int    // how often in a row the pairs at next were outdated before they could be added
	misses  uint64 // the bucket's count of misses at the last look
}

func (w *warming) startOver() {
	w.whole, w.passes, w.lost = pass{next: firstPlace}, make(map[uint64]*pass), make(map[uint64]int64)
}

// readAgain schedules a bucket whose pairs were pruned.
func (w *warming) readAgain(bucket uint64) {
	start := placeOf(bucket)
	w.passes[bucket] = &pass{bucket: bucket, next: start}
	if w.ranking.Ranks[bucket] == valuecache.Unread && (w.whole.next == "" || w.whole.next > start) {
		w.whole.next = start
	}
}

// forget drops what is known about some buckets.
func (w *warming) forget(gone func(bucket uint64) bool) {
	maps.DeleteFunc(w.passes, func(bucket uint64, _ *pass) bool { return gone(bucket) })
	maps.DeleteFunc(w.lost, func(bucket uint64, _ int64) bool { return gone(bucket) })
}

// hasFinished reports whether a bucket's own pass has read all of it.
func (w *warming) hasFinished(bucket uint64) bool {
	p := w.passes[bucket]
	return p != nil && p.next == ""
}

// cacheRoom says how much of the cache a rank can get.
type cacheRoom struct {
	some bool // the cache takes more pairs now
	much bool // it will take enough for a pass to start over
}

// roomByRank has an element for each valuecache.Rank.
type roomByRank [valuecache.Read + 1]cacheRoom

// toWarm returns the machines that have pairs left for the cache. While some have pairs of ranked buckets, it
// leaves out the others. ranking is the one on which their plans are based.
func (c *cache) toWarm() (machines []*Data, ranking *demand.Ranking) {
	ranking, all := c.demand.Rank(), c.registry.intactData()
	for _, d := range all {
		d.updateWarming(ranking)
	}
	room, rank := c.measureCacheRoom(all), valuecache.Unread
	var unfinished [valuecache.Read + 1]bool
	for _, d := range all {
		if d.replacing.Load() {
			continue
		}
		for _, p := range d.warming.plan(&room, d.isRetired) {
			unfinished[p.rank] = true
		}
		if queue := d.warming.queue; len(queue) > 0 {
			machines, rank = append(machines, d), max(rank, queue[0].rank)
		}
	}
	awaits := func(rank valuecache.Rank) bool { return unfinished[rank] && room[rank] != cacheRoom{} }
	c.needed.Store(unfinished[valuecache.Read])
	c.warming.Store(awaits(valuecache.Read) || len(machines) > 0 && len(ranking.Order) == 0)
	if !awaits(valuecache.Read) && !awaits(valuecache.Expected) {
		c.warmed.Store(ranking)
	}
	return slices.DeleteFunc(machines, func(d *Data) bool { return d.warming.queue[0].rank < rank }), ranking
}

// warmingBacklog estimates how many bytes the machines will read for their first passes.
func (c *cache) warmingBacklog(machines []*Data) (bytes int64) {
	for _, d := range machines {
		p, sizes := d.warming.queue[0], make(map[uint64]BucketSize)
		if _, known := d.AddSizes(sizes, []uint64{p.bucket}); !known || p.bucket == 0 {
			return max(c.valueLimit()-c.values.Bytes(), 0)
		}
		bytes += max(sizes[p.bucket].Bytes-p.read, 0)
	}
	return min(bytes, c.valueLimit())
}

// updateWarming gives the shard's cache the ranks, and learns what it has lost.
func (d *Data) updateWarming(ranking *demand.Ranking) {
	w, room := &d.warming, d.memory.Room()
	if w.ranking != ranking {
		w.ranking = ranking
		room.SetRanks(ranking.Ranks)
	}
	if d.cold.Swap(false) {
		w.startOver()
	}
	for bucket, bytes := range room.TakeLost() {
		w.lost[bucket] += bytes
	}
	d.reviewKept()
	w.forget(d.isRetired)
}

func (c *cache) measureCacheRoom(machines []*Data) (room roomByRank) {
	size := c.valueLimit()
	for rank := range valuecache.Rank(len(room)) {
		var displaceable int64
		for _, d := range machines {
			displaceable += d.memory.Room().Displaceable(rank)
		}
		room[rank] = cacheRoom{some: c.values.HasRoom() || displaceable > 0, much: size-c.values.Bytes()+displaceable > size/rewarmShare}
	}
	return room
}

// plan fills the queue. It returns the unfinished passes of the ranked buckets, including those without room.
func (w *warming) plan(room *roomByRank, retired func(bucket uint64) bool) (unfinished []*pass) {
	if len(w.ranking.Order) == 0 && w.whole.next == "" && len(w.lost) > 0 && room[valuecache.Unread].much {
		w.startOver() // nothing has been read yet, so any bucket may be needed
	}
	w.queue = w.queue[:0]
	for _, bucket := range w.ranking.Order {
		rank := w.ranking.Ranks[bucket]
		p := w.unfinishedPass(bucket, room[rank].much)
		if p == nil || retired(bucket) {
			continue
		}
		p.rank = rank
		if room[rank].some {
			w.queue = append(w.queue, p)
		}
		unfinished = append(unfinished, p)
	}
	if w.whole.next != "" && room[valuecache.Unread].some {
		w.queue = append(w.queue, &w.whole)
	}
	if len(w.queue) == 0 {
		w.skipped = 0
	}
	return unfinished
}

// unfinishedPass returns the pass of a bucket, and begins one if that is due. It returns nil if there is nothing to read.
func (w *warming) unfinishedPass(bucket uint64, mayStartOver bool) *pass {
	p := w.passes[bucket]
	if p != nil && p.next != "" {
		return p
	}
	neverRead := p == nil && w.whole.next != "" && w.whole.next < placeOf(bucket+1)
	hasLost := w.lost[bucket] > 0 && (p == nil || w.lost[bucket] >= p.read/lostShare)
	if neverRead || hasLost && mayStartOver {
		delete(w.lost, bucket)
		w.passes[bucket] = &pass{bucket: bucket, next: placeOf(bucket)}
		return w.passes[bucket]
	}
	return nil
}
