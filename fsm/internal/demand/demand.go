// Package demand knows which buckets are being read, and ranks them for the value cache.
//
// A Tracker counts the keys that clients read from this node and, as far as other nodes report them, from those.
// Buckets with very few reads count as unread, as long as they have only a tiny share of all reads together. So a probe or
// an occasional look-up does not protect an archive, and ignoring them causes hardly any misses.
//
// Counts age only while there are reads. A service that is idle at night thus keeps its rank beside a nightly load.
// Buckets are not ranked by reads per byte, because a large one would lose even its hot keys to smaller ones.
package demand

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/fsm/valuecache"
)

const (
	// unreadShare is the fraction of all reads that the unread buckets may have together.
	unreadShare = 256
	// readKeys is the count from which a bucket is always read: a few keys a second. A service thus keeps its rank beside
	// a job that reads far more.
	readKeys = 256
	// Counts are halved when both agingKeys have been read and agingTime has passed.
	agingKeys, agingTime = 1 << 17, 30 * time.Second
	// expectedFor is how long a bucket stays expected. By then, its own reads rank it.
	expectedFor = 2 * time.Minute
)

// Ranking is a state of the demand. It never changes.
type Ranking struct {
	Ranks    valuecache.Ranks
	Order    []uint64        // the buckets in Ranks, the most important first
	Expected map[uint64]bool // the buckets that are about to replace another, whatever their rank
}

// Tracker counts reads by bucket. The zero value is ready, and safe for concurrent use.
type Tracker struct {
	sinceAging atomic.Int64 // keys

	mu      sync.RWMutex // guards buckets; counting needs only the read lock
	buckets map[uint64]*counts

	ranker   sync.Mutex           // guards the fields below; taken before mu
	expected map[uint64]time.Time // until when
	aged     time.Time
	ranking  *Ranking
}

// counts has numbers of keys.
type counts struct {
	recent     atomic.Int64
	unreported atomic.Int64 // read from this node since the last Report

	hits, misses atomic.Uint64 // see Lookups
}

// Note counts keys that a client reads from this node. It reports whether the ranking may have changed.
func (t *Tracker) Note(bucket uint64, keys int) (review bool) {
	return t.note(t.countsOf(bucket), keys)
}

// NoteLookups is Note for keys that were looked up in memory.
func (t *Tracker) NoteLookups(bucket uint64, hits, misses int) (review bool) {
	c := t.countsOf(bucket)
	c.hits.Add(uint64(hits))
	c.misses.Add(uint64(misses))
	return t.note(c, hits+misses)
}

// Lookups returns the sums of NoteLookups. They restart at zero when aging has made the tracker forget the bucket.
func (t *Tracker) Lookups(bucket uint64) (hits, misses uint64) {
	c := t.countsOf(bucket)
	return c.hits.Load(), c.misses.Load()
}

func (t *Tracker) note(c *counts, keys int) (review bool) {
	c.unreported.Add(int64(keys))
	return t.count(c, int64(keys))
}

// Report returns the keys that Note has counted since the last call, by bucket.
func (t *Tracker) Report() map[uint64]int64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	report := make(map[uint64]int64)
	for bucket, c := range t.buckets {
		if keys := c.unreported.Swap(0); keys > 0 {
			report[bucket] = keys
		}
	}
	return report
}

// Merge counts the Report of another node. Its result is that of Note.
func (t *Tracker) Merge(report map[uint64]int64) (review bool) {
	for bucket, keys := range report {
		review = t.count(t.countsOf(bucket), keys) || review
	}
	return review
}

func (t *Tracker) countsOf(bucket uint64) *counts {
	t.mu.RLock()
	c := t.buckets[bucket]
	t.mu.RUnlock()
	if c != nil {
		return c
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.buckets == nil {
		t.buckets = make(map[uint64]*counts)
	}
	if t.buckets[bucket] == nil {
		t.buckets[bucket] = new(counts)
	}
	return t.buckets[bucket]
}

// count asks for a review whenever a bucket's count has doubled, and when aging may be due.
func (t *Tracker) count(c *counts, keys int64) (review bool) {
	recent, all := c.recent.Add(keys), t.sinceAging.Add(keys)
	return bits.Len64(uint64(recent)) != bits.Len64(uint64(recent-keys)) || all/agingKeys != (all-keys)/agingKeys
}

// Expect announces that a bucket will replace another, and reports whether that is being read. Only then is the bucket
// expected. Its earlier reads stop counting: before an undo, they would make it look as urgent as the contents in service.
func (t *Tracker) Expect(bucket, replaced uint64) bool {
	isRead := t.Rank().Ranks[replaced] == valuecache.Read
	t.ranker.Lock()
	defer t.ranker.Unlock()
	delete(t.expected, replaced)
	if !isRead {
		return false
	}
	t.countsOf(bucket).recent.Store(0)
	if t.expected == nil {
		t.expected = make(map[uint64]time.Time)
	}
	t.expected[bucket] = time.Now().Add(expectedFor)
	return true
}

// Rank returns the current ranking. That is the previous result as long as only the order has changed.
func (t *Tracker) Rank() *Ranking {
	t.ranker.Lock()
	defer t.ranker.Unlock()
	now := time.Now()
	t.age(now)
	r := &Ranking{Ranks: make(valuecache.Ranks), Order: t.Busiest(), Expected: make(map[uint64]bool)}
	for _, bucket := range r.Order {
		r.Ranks[bucket] = valuecache.Read
	}
	maps.DeleteFunc(t.expected, func(_ uint64, until time.Time) bool { return now.After(until) })
	for _, bucket := range slices.Sorted(maps.Keys(t.expected)) {
		r.Expected[bucket] = true
		if r.Ranks[bucket] == valuecache.Unread {
			r.Ranks[bucket], r.Order = valuecache.Expected, append(r.Order, bucket)
		}
	}
	if t.ranking == nil || !maps.Equal(r.Ranks, t.ranking.Ranks) || !maps.Equal(r.Expected, t.ranking.Expected) {
		t.ranking = r
	}
	return t.ranking
}

// age halves the counts if that is due, and forgets the buckets that have none left. The caller holds ranker.
func (t *Tracker) age(now time.Time) {
	if t.sinceAging.Load() < agingKeys || now.Sub(t.aged) < agingTime {
		return
	}
	t.sinceAging.Store(0)
	t.aged = now
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.buckets, func(_ uint64, c *counts) bool { return c.recent.Add(-(c.recent.Load()+1)/2) == 0 })
}

// Busiest returns the buckets that are being read, the busiest first.
func (t *Tracker) Busiest() (order []uint64) {
	all, total := t.recentCounts()
	slices.SortFunc(all, func(a, b recentCount) int {
		return cmp.Or(cmp.Compare(a.keys, b.keys), cmp.Compare(b.bucket, a.bucket))
	})
	ignorable := total / unreadShare
	for _, c := range all {
		ignorable -= c.keys
		if ignorable < 0 || c.keys >= readKeys {
			order = append(order, c.bucket)
		}
	}
	slices.Reverse(order)
	return order
}

type recentCount struct {
	bucket uint64
	keys   int64
}

func (t *Tracker) recentCounts() (all []recentCount, total int64) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for bucket, c := range t.buckets {
		keys := c.recent.Load()
		all, total = append(all, recentCount{bucket, keys}), total+keys
	}
	return all, total
}
