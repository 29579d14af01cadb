package console

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/kv"
)

const (
	// pageBuckets is the number of buckets on a page. More would push the nodes out of sight.
	pageBuckets = 24
	// bucketsTimeout limits the wait for the list of buckets, which is unavailable while the meta group has no leader.
	bucketsTimeout = 500 * time.Millisecond
	// reusePerBucket is how long a list is reused, for each of its names: 2 s for 10,000. Every browser asks once a
	// second, and the meta group returns all names each time.
	reusePerBucket = 200 * time.Microsecond
)

// bucketNames has the names of all buckets, sorted. It is immutable.
type bucketNames struct {
	names []string
	at    time.Time
}

// bucketCache has the newest list of buckets.
type bucketCache struct{ newest atomic.Pointer[bucketNames] }

// get returns the names of all buckets. If fetch fails, it returns the last known names, and the reason.
func (c *bucketCache) get(ctx context.Context, fetch func(context.Context) ([]string, error)) (names []string, failure string) {
	if known := c.newest.Load(); known != nil {
		names = known.names
		if time.Since(known.at) < time.Duration(len(names))*reusePerBucket {
			return names, ""
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, bucketsTimeout, errSlow)
	defer cancel()
	fetched, err := fetch(ctx)
	if err != nil {
		return names, reasonOf(ctx, err)
	}
	slices.Sort(fetched)
	c.newest.Store(&bucketNames{fetched, time.Now()})
	return fetched, ""
}

// bucketPage is a page of the buckets that match a search.
type bucketPage struct {
	Search  string
	Number  int // from 1
	Names   []string
	Matches int    // on all pages
	Failure string // why the list is missing or out of date
}

// parseBucketPage returns the empty page that a query asks for.
func parseBucketPage(query url.Values) (bucketPage, error) {
	p := bucketPage{Search: query.Get("search"), Number: 1}
	if text := query.Get("page"); text != "" {
		var err error
		if p.Number, err = strconv.Atoi(text); err != nil || p.Number < 1 {
			return p, fmt.Errorf("page=%.40q, want a number from 1", text)
		}
	}
	return p, nil
}

// fill selects the page's buckets from those that the user may read. An exact match comes first. A page beyond the
// end becomes the last one, because buckets may be deleted while it is open.
func (p *bucketPage) fill(all []string, access httpapi.Access) {
	exact := strings.TrimSpace(p.Search)
	part := strings.ToLower(exact)
	var found []string
	for _, name := range all {
		switch {
		case !strings.Contains(strings.ToLower(name), part) || !access.May(kv.RoleRead, name):
		case name == exact:
			found = slices.Insert(found, 0, name)
		default:
			found = append(found, name)
		}
	}
	p.Matches = len(found)
	p.Number = min(p.Number, max(1, (p.Matches+pageBuckets-1)/pageBuckets))
	p.Names = found[p.skipped():min(p.skipped()+pageBuckets, p.Matches)]
}

func (p *bucketPage) skipped() int { return (p.Number - 1) * pageBuckets }

// Range says which buckets the page shows, such as "25–48 of 10,000". It is empty if the page shows all.
func (p *bucketPage) Range() string {
	if p.Matches <= pageBuckets {
		return ""
	}
	return fmt.Sprintf("%s–%s of %s", grouped(p.skipped()+1), grouped(p.skipped()+len(p.Names)), grouped(p.Matches))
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

// grouped formats a number with thousands separators.
func grouped(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}
