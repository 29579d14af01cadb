package traffic

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/kv"
)

// maxStorageBuckets limits the buckets in each list of a report.
const maxStorageBuckets = 256

// Storage describes how a node's replicas serve each bucket: how many of its reads hit the cache, and whether its
// writes are held back. These figures belong to the node that has the data, wherever the client has
// entered the cluster. It is safe for concurrent use.
type Storage struct {
	previous map[uint64]Counts // the latest totals of each bucket; only for AddReads

	mu       sync.Mutex
	closed   int // number of slices so far
	window   [windowSlices]slice
	totals   counters
	heldBack []kv.HeldBack // replaced, never changed
}

// NewStorage returns a Storage without reads or writes.
func NewStorage() *Storage {
	return &Storage{previous: make(map[uint64]Counts), totals: newCounters()}
}

// AddReads closes an interval. totals has the store's Reads and Misses so far, by bucket ID. They may restart at zero, and
// may omit a bucket for a while. bucketName is as for Sampler.Advance. Only one goroutine may call AddReads.
func (s *Storage) AddReads(elapsed time.Duration, totals map[uint64]Counts, bucketName func(id uint64) string) {
	flows := table{}
	for _, id := range slices.Sorted(maps.Keys(totals)) {
		added := totals[id]
		if before := s.previous[id]; added.Reads >= before.Reads && added.Misses >= before.Misses {
			added.add(before, -1)
		}
		if added.Reads > 0 {
			added.Misses = min(added.Misses, added.Reads) // a restart may have gone unnoticed
			flows.add("", &Row{Counts: added, Bucket: bucketName(id)}, 1)
		}
	}
	if len(s.previous) > kv.MaxBuckets { // IDs of deleted buckets accumulate
		clear(s.previous)
	}
	maps.Copy(s.previous, totals)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed++
	s.window[s.closed%windowSlices] = slice{flows: flows, seconds: elapsed.Seconds()}
	s.totals.add(flows, bucketLabel)
}

// SetHeldBack replaces the buckets whose writes are held back. It keeps those that wait most.
func (s *Storage) SetHeldBack(buckets []kv.HeldBack) {
	buckets = mergeHeldBack(buckets) // during a replacement, two IDs can have the same name
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heldBack = buckets[:min(len(buckets), maxStorageBuckets)]
}

// HeldBack returns the buckets whose writes are held back. The caller must not change them.
func (s *Storage) HeldBack() []kv.HeldBack {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.heldBack
}

// RecentReads returns each bucket's Reads and Misses per second during the last few seconds.
func (s *Storage) RecentReads() []*Row {
	s.mu.Lock()
	window := s.window // closed slices never change
	s.mu.Unlock()
	seconds := 0.0
	for _, one := range window {
		seconds += one.seconds
	}
	sums := table{}
	for _, one := range window {
		for _, r := range one.flows {
			sums.add("", r, 1/seconds)
		}
	}
	return sums.best(maxStorageBuckets, (*Row).load)
}

// TotalReads returns the Reads and Misses since the start, by the labels of buckets.
func (s *Storage) TotalReads() map[string]Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.totals.totals()
}

// mergeHeldBack returns one row for each bucket that has a name, beginning with the one that waits most.
func mergeHeldBack(rows []kv.HeldBack) []kv.HeldBack {
	sums := make(map[string]kv.HeldBack)
	for _, row := range rows {
		sum := sums[row.Bucket]
		nodes := slices.Concat(sum.Nodes, row.Nodes)
		slices.Sort(nodes)
		sums[row.Bucket] = kv.HeldBack{
			Bucket:  row.Bucket,
			Nodes:   slices.Compact(nodes),
			Bytes:   sum.Bytes + row.Bytes,
			Waiting: max(sum.Waiting, row.Waiting),
		}
	}
	delete(sums, "")
	return slices.SortedFunc(maps.Values(sums), func(a, b kv.HeldBack) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(a.Bucket, b.Bucket))
	})
}

// addStorage adds the first rows on the cache and on held writes to top.
func (r Report) addStorage(top *kv.Top, rows int, visible func(*Row) bool) {
	for _, row := range r.Cache {
		if len(top.Cache) < rows && visible(row) {
			top.Cache = append(top.Cache, kv.CacheReads{Bucket: row.Bucket, Hits: max(row.Reads-row.Misses, 0), Misses: row.Misses})
		}
	}
	for _, held := range r.HeldBack {
		if len(top.HeldBack) < rows && visible(&Row{Bucket: held.Bucket}) {
			held.Nodes = slices.Clone(held.Nodes)
			top.HeldBack = append(top.HeldBack, held)
		}
	}
}
