package traffic

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/kv"
)

// Report is the traffic per second of a node or a cluster. Nodes exchange it as JSON. Its rows never change.
type Report struct {
	Seconds float64
	Missing []string `json:",omitempty"` // nodes that did not report
	Flows   []*Row   // by bucket and user
	Keys    []*Row
	Values  []*Row

	Cache    []*Row        `json:",omitempty"` // from Storage.RecentReads
	HeldBack []kv.HeldBack `json:",omitempty"`
}

// Merge returns the sum of reports, with the rows in the order that Top needs.
func Merge(reports []Report) (sum Report) {
	flows, keys, values := table{}, table{}, table{}
	cache := table{}
	for i := range reports {
		one := &reports[i]
		sum.Seconds = max(sum.Seconds, one.Seconds)
		sum.Missing = append(sum.Missing, one.Missing...)
		for _, r := range one.Flows {
			flows.add(r.User, r, 1)
		}
		for _, r := range one.Keys {
			keys.add(r.Key, r, 1)
		}
		for _, r := range one.Values {
			values.add(r.Key, r, 1)
		}
		for _, r := range one.Cache {
			cache.add("", r, 1)
		}
		sum.HeldBack = append(sum.HeldBack, one.HeldBack...)
	}
	sum.Flows = flows.sorted((*Row).load)
	sum.Keys = keys.sorted((*Row).load)
	sum.Values = values.sorted((*Row).largest)
	sum.Cache = cache.sorted((*Row).load)
	slices.SortStableFunc(sum.Cache, func(a, b *Row) int { return cmp.Compare(b.Misses, a.Misses) })
	sum.HeldBack = mergeHeldBack(sum.HeldBack)
	return sum
}

// Top returns the first rows of a merged report, as if only the buckets for which shown returns true existed.
func (r Report) Top(rows int, shown func(bucket string) bool) kv.Top {
	asked := map[string]bool{"": false}
	visible := func(row *Row) bool {
		if _, ok := asked[row.Bucket]; !ok {
			asked[row.Bucket] = shown(row.Bucket)
		}
		return asked[row.Bucket]
	}
	buckets, users := table{}, table{}
	for _, flow := range r.Flows {
		if !visible(flow) {
			continue
		}
		users.add(flow.User, &Row{Counts: flow.Counts, User: flow.User}, 1)
		if sum := buckets[rowID{bucket: flow.Bucket}]; sum != nil {
			sum.add(flow.Counts, 1)
		} else {
			buckets.add("", flow, 1) // the first flow has the busiest user
		}
	}
	first := func(sorted []*Row, include func(*Row) bool) []kv.Traffic {
		list := []kv.Traffic{} // not null in JSON
		for _, row := range sorted {
			if len(list) < rows && include(row) {
				list = append(list, kv.Traffic{Bucket: row.Bucket, Key: row.Key, User: row.User, Reads: row.Reads, Writes: row.Writes, Bytes: row.Bytes})
			}
		}
		return list
	}
	top := kv.Top{
		Seconds: r.Seconds, Missing: slices.Clone(r.Missing), Buckets: first(buckets.sorted((*Row).load), visible),
		Users: first(users.sorted((*Row).load), func(*Row) bool { return true }), Keys: first(r.Keys, visible), Values: []kv.LargeValue{},
	}
	for _, row := range r.Values {
		if len(top.Values) < rows && row.Largest > 0 && visible(row) {
			top.Values = append(top.Values, kv.LargeValue{Bucket: row.Bucket, Key: row.Key, User: row.User, Bytes: int64(row.Largest)})
		}
	}
	r.addStorage(&top, rows, visible)
	return top
}

// Cache lets callers share a report. The zero value is ready for use.
type Cache struct {
	mu     sync.Mutex
	report Report
	made   time.Time
}

// Get returns the latest report, or the result of collect if that is older than maxAge.
func (c *Cache) Get(maxAge time.Duration, collect func() Report) Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.made) >= maxAge {
		c.report = collect()
		c.made = time.Now()
	}
	return c.report
}
