package console_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/gateway/console"
)

// manyBuckets returns the names b-0000 to b-9999, in reverse order.
func manyBuckets() (names []string) {
	for i := range 10_000 {
		names = append(names, fmt.Sprintf("b-%04d", 9999-i))
	}
	return names
}

var bucketLink = regexp.MustCompile(`<a href="/keys\?bucket=[^"]*"><bdi>([^<]*)</bdi>`)

func TestBucketsAreSearchedAndPaged(t *testing.T) {
	const evil = `"><script>&page=9`
	h := newConsole(t, false, oneNode(), append(manyBuckets(), "Orders", "old-orders", "orders")...)
	for _, c := range []struct {
		query, first string
		count        int
		has, not     string
	}{
		{"", "Orders", 10, "1–10 of 10,003", "page=0"},
		{"search=b-&page=2", "b-0010", 10, `href="/?search=b-&amp;sort=name&amp;page=3">Next`, "b-0020"},
		{"search=b-&page=1000", "b-9990", 10, "9,991–10,000 of 10,000", "page=1001"},
		{"search=b-&page=9223372036854775807", "b-9990", 10, `page=999">Previous`, "page=1001"},
		{"search=+orders", "orders", 3, "old-orders", "Next"},
		{"search=ORDER", "Orders", 3, "old-orders", "Next"},
		{"search=" + url.QueryEscape(evil), "", 0, "No bucket that you may read has", evil},
		{"sort=colour", "", 0, "want name, keys", "Nodes"},
		{"page=0", "", 0, "want a number from 1", "Nodes"},
		{"page=two", "", 0, "want a number from 1", "Nodes"},
	} {
		_, page := answer(h, local("GET", "/?"+c.query))
		links := bucketLink.FindAllStringSubmatch(page, -1)
		if len(links) != c.count || c.count > 0 && links[0][1] != c.first || !strings.Contains(page, c.has) || strings.Contains(page, c.not) {
			t.Errorf("%s: want %d buckets from %q, %q and not %q:\n%s", c.query, c.count, c.first, c.has, c.not, page)
		}
	}
}

func TestASearchFindsOnlyReadableBuckets(t *testing.T) {
	r := local("GET", "/?search=ers")
	r.SetBasicAuth("ann", secret)
	_, page := answer(newConsole(t, true, oneNode(), append(slices.Repeat([]string{"others"}, 30), "hers")...), r)
	if links := bucketLink.FindAllStringSubmatch(page, -1); len(links) != 1 || links[0][1] != "hers" || strings.Contains(page, "Next") {
		t.Errorf("want only the bucket hers:\n%s", page)
	}
}

// TestALongListOfBucketsIsReused for some seconds, and for as long as no newer one is available.
func TestALongListOfBucketsIsReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls int
		var failure error
		cfg := newConfig(t, false, oneNode())
		cfg.Buckets = func(context.Context) ([]string, error) {
			calls++
			return manyBuckets(), failure
		}
		h := console.New(cfg)
		for range 4 {
			answer(h, local("GET", "/"))
			time.Sleep(time.Second)
		}
		if calls != 2 {
			t.Errorf("got %d listings in 4 s, want 2", calls)
		}
		failure = errors.New("unavailable: transport: node n2: not sent: not connected; last attempt: dial tcp: connect: connection refused")
		_, page := answer(h, local("GET", "/"))
		if want := "may be out of date: a node is unreachable: nothing is listening at its address<"; !strings.Contains(page, want) || !strings.Contains(page, "b-0000") {
			t.Errorf("want the last list and %q:\n%s", want, page)
		}
	})
}

func TestOnlyAdminsAreToldToCreateABucket(t *testing.T) {
	for users, want := range map[bool]string{
		false: "There are no buckets yet. Create one: <code>manykv bucket create NAME",
		true:  "There is no bucket that you may read. An admin can",
	} {
		r := local("GET", "/")
		r.SetBasicAuth("ann", secret)
		if _, page := answer(newConsole(t, users, oneNode()), r); !strings.Contains(page, want) {
			t.Errorf("with users: %v: got no %q in\n%s", users, want, page)
		}
	}
}
