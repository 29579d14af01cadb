package console

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/bytesize"
	"github.com/manykv/manykv/kv"
)

const (
	// pageBuckets is the number of buckets on a page. More would push the nodes out of sight.
	pageBuckets = 10
	// reusePerBucket is how long a list is reused, for each of its names: 2 s for 10,000. Every browser asks once a
	// second, and the meta group returns all names each time.
	reusePerBucket = 200 * time.Microsecond
	// reuseFigures is how long sizes, load and actions are reused. Each of them comes from all nodes.
	reuseFigures = 2 * time.Second
)

// bucketRow is a row in the table of buckets.
type bucketRow struct {
	kv.BucketSize
	Sized bool // the size is known
	Load  kv.Traffic
	Cache kv.CacheReads
}

// bucketLoads is a kv.Top of all buckets, indexed by their names.
type bucketLoads struct {
	traffic  map[string]kv.Traffic
	cache    map[string]kv.CacheReads
	heldBack []kv.HeldBack
}

// Used returns the percentage of its quota that the bucket uses, or -1 if it has none.
func (r *bucketRow) Used() int {
	if r.Quota == 0 {
		return -1
	}
	return int(100 * float64(r.Bytes) / float64(r.Quota))
}

// bucketOrders has the values of the parameter sort, each with the figure whose largest values come first.
var bucketOrders = map[string]func(r *bucketRow) float64{
	"name":   nil,
	"keys":   func(r *bucketRow) float64 { return float64(r.Keys) },
	"bytes":  func(r *bucketRow) float64 { return float64(r.Bytes) },
	"quota":  func(r *bucketRow) float64 { return float64(r.Used()) },
	"reads":  func(r *bucketRow) float64 { return r.Load.Reads },
	"writes": func(r *bucketRow) float64 { return r.Load.Writes },
	"rate":   func(r *bucketRow) float64 { return r.Load.Bytes },
	"misses": func(r *bucketRow) float64 { return r.Cache.Misses },
}

// readableBuckets returns the buckets that the user may read, sorted by name, and notes in p what is missing or held back.
// The names are fetched on their own, because sizes are older, and unavailable more often.
func (h *Handler) readableBuckets(ctx context.Context, access httpapi.Access, p *bucketPage) []bucketRow {
	var sizes map[string]kv.BucketSize
	var load bucketLoads
	var fetching sync.WaitGroup
	fetching.Go(func() { sizes, p.SizesFailure = h.sizes.get(ctx, h.fetchSizes) })
	fetching.Go(func() { load, p.LoadFailure = h.load.get(ctx, h.fetchLoad) })
	names, failure := h.names.get(ctx, h.fetchNames)
	fetching.Wait()
	p.Failure = failure
	if p.LoadFailure != "" {
		load = bucketLoads{} // unlike an old size, an old rate is of no use
	}
	p.HeldBack = readable(load.heldBack, access)
	rows := make([]bucketRow, 0, len(names))
	for _, name := range names {
		if access.May(kv.RoleRead, name) {
			size, sized := sizes[name]
			size.Name = name
			rows = append(rows, bucketRow{size, sized, load.traffic[name], load.cache[name]})
		}
	}
	return rows
}

// readable returns the buckets that are held back, and that the user may read.
func readable(all []kv.HeldBack, access httpapi.Access) []kv.HeldBack {
	return slices.DeleteFunc(slices.Clone(all), func(held kv.HeldBack) bool { return !access.May(kv.RoleRead, held.Bucket) })
}

func (h *Handler) fetchNames(ctx context.Context) ([]string, time.Duration, error) {
	names, err := h.cfg.Buckets(ctx)
	slices.Sort(names)
	return names, time.Duration(len(names)) * reusePerBucket, err
}

func (h *Handler) fetchSizes(ctx context.Context) (map[string]kv.BucketSize, time.Duration, error) {
	sizes, err := h.cfg.Sizes(ctx)
	byName := make(map[string]kv.BucketSize, len(sizes))
	for _, size := range sizes {
		byName[size.Name] = size
	}
	return byName, reuseFigures, err
}

func (h *Handler) fetchLoad(ctx context.Context) (bucketLoads, time.Duration, error) {
	top, err := h.cfg.Top(ctx, "", kv.MaxTopRows, func(string) bool { return true }) // all users share the result
	loads := bucketLoads{traffic: make(map[string]kv.Traffic), cache: make(map[string]kv.CacheReads), heldBack: top.HeldBack}
	for _, load := range top.Buckets {
		loads.traffic[load.Bucket] = load
	}
	for _, reads := range top.Cache {
		loads.cache[reads.Bucket] = reads
	}
	return loads, reuseFigures, err
}

// Largest returns a sentence that names the three largest buckets, or "" if all are empty. It reorders sizes.
func Largest(sizes []kv.BucketSize) string {
	slices.SortStableFunc(sizes, func(a, b kv.BucketSize) int { return cmp.Compare(b.Bytes, a.Bytes) })
	var named []string
	for _, s := range sizes[:min(len(sizes), 3)] {
		about := ""
		if s.Estimated {
			about = "about "
		}
		if s.Bytes > 0 {
			named = append(named, fmt.Sprintf("%q (%s%s)", s.Name, about, bytesize.Rough(s.Bytes)))
		}
	}
	if len(named) == 0 {
		return ""
	}
	return "largest buckets: " + strings.Join(named, ", ")
}

// OverQuota returns a sentence that names the first buckets over their quotas, or "" if there are none.
func OverQuota(sizes []kv.BucketSize) string {
	const maxNamed = 5
	var named []string
	for _, s := range sizes {
		if s.OverQuota() && len(named) < maxNamed {
			named = append(named, fmt.Sprintf("%q has %s of %s", s.Name, bytesize.Rough(s.Bytes), bytesize.Rough(s.Quota)))
		}
	}
	if len(named) == 0 {
		return ""
	}
	return strings.Join(named, ", ") + "."
}

// bucketPage is a page of the buckets that match a search.
type bucketPage struct {
	Search  string
	Sort    string // a key of bucketOrders
	Number  int    // from 1
	Rows    []*bucketRow
	Matches int // on all pages

	HeldBack []kv.HeldBack // regardless of the search

	// Why the names, sizes and load are missing or out of date.
	Failure, SizesFailure, LoadFailure string
}

// parseBucketPage returns the empty page that a query asks for.
func parseBucketPage(query url.Values) (bucketPage, error) {
	p := bucketPage{Search: query.Get("search"), Sort: cmp.Or(query.Get("sort"), "name"), Number: 1}
	if _, ok := bucketOrders[p.Sort]; !ok {
		return p, fmt.Errorf("sort=%.40q, want name, keys, bytes, quota, reads, writes, rate or misses", p.Sort)
	}
	if text := query.Get("page"); text != "" {
		var err error
		if p.Number, err = strconv.Atoi(text); err != nil || p.Number < 1 {
			return p, fmt.Errorf("page=%.40q, want a number from 1", text)
		}
	}
	return p, nil
}

// fill selects the page's buckets. Sorted by name, an exact match comes first. A page beyond the end becomes the last
// one, because buckets may be deleted while it is open.
func (p *bucketPage) fill(all []bucketRow) {
	exact := strings.TrimSpace(p.Search)
	part := strings.ToLower(exact)
	var found []*bucketRow
	for i := range all {
		switch row := &all[i]; {
		case row.Name == exact:
			found = slices.Insert(found, 0, row)
		case strings.Contains(strings.ToLower(row.Name), part):
			found = append(found, row)
		}
	}
	if figure := bucketOrders[p.Sort]; figure != nil {
		slices.SortStableFunc(found, func(a, b *bucketRow) int { return cmp.Compare(figure(b), figure(a)) })
	}
	p.Matches = len(found)
	p.Number = min(p.Number, max(1, (p.Matches+pageBuckets-1)/pageBuckets))
	p.Rows = found[p.skipped():min(p.skipped()+pageBuckets, p.Matches)]
}

// Column returns the data for the template of a column's heading.
func (p *bucketPage) Column(order, title string) map[string]any {
	return map[string]any{"Page": p, "Order": order, "Title": title}
}

func (p *bucketPage) skipped() int { return (p.Number - 1) * pageBuckets }

// Range says which buckets the page shows, such as "25–48 of 10,000". It is empty if the page shows all.
func (p *bucketPage) Range() string {
	if p.Matches <= pageBuckets {
		return ""
	}
	return fmt.Sprintf("%s–%s of %s", grouped(p.skipped()+1), grouped(p.skipped()+len(p.Rows)), grouped(p.Matches))
}

// Previous returns the number of the previous page, or 0.
func (p *bucketPage) Previous() int { return p.Number - 1 }

// Next returns the number of the next page, or 0.
func (p *bucketPage) Next() int {
	if p.Number*pageBuckets >= p.Matches {
		return 0
	}
	return p.Number + 1
}
