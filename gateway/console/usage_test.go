package console_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/kv"
)

const (
	hostile      = "<img src=x>\u202e\x1b\xff"
	hostileShown = `<bdi>&lt;img src=x&gt;<span class="mark">\u202e</span><span class="mark">\x1b</span><span class="mark">\xff</span></bdi>`
)

// usedCluster has a low disk, and three buckets in use.
func usedCluster(t *testing.T, users bool) console.Config {
	c := oneNode()
	c.Notes = []console.Alert{{Text: "a move"}, {Text: "the disk is low", Disk: true}, {Text: "over quota", Quota: true}}
	c.Tasks = []console.Task{{Node: "n1", Name: "compaction", Share: "60%", Backlog: "900 MB"}}
	cfg := newConfig(t, users, c, "hers", "new", "others", "small")
	cfg.Sizes = func(context.Context) ([]kv.BucketSize, error) {
		return []kv.BucketSize{
			{Name: "hers", Keys: 5000, Bytes: 2048, Quota: 4096},
			{Name: "others", Keys: 70, Bytes: 3 << 30, Estimated: true},
			{Name: "small", Keys: 1, Bytes: 9, Quota: 9},
		}, nil
	}
	cfg.Top = func(_ context.Context, _ string, _ int, mayRead func(string) bool) (kv.Top, error) {
		load := slices.DeleteFunc([]kv.Traffic{
			{Bucket: "others", Key: hostile, User: hostile, Writes: 1234}, {Bucket: "hers", Key: "her-key", Reads: 7},
		}, func(l kv.Traffic) bool { return !mayRead(l.Bucket) })
		return kv.Top{
			Buckets: load, Keys: load, Cache: []kv.CacheReads{{Bucket: "small", Hits: 999, Misses: 1}},
			HeldBack: []kv.HeldBack{{Bucket: "others" + hostile, Waiting: 0.9}, {Bucket: "hers", Nodes: []string{"n1", "n2"}, Waiting: 0.4}},
		}, nil
	}
	cfg.Actions = func(context.Context) []kv.Action {
		deletion := kv.Action{Interface: "http", Name: "delete prefix", Object: "others", Detail: hostile}
		return append(slices.Repeat([]kv.Action{deletion, {Name: "shard placement"}}, 20), kv.Action{Name: "node start"})
	}
	return cfg
}

func TestBucketsAreSorted(t *testing.T) {
	h := console.New(usedCluster(t, false))
	for order, want := range map[string]string{"keys": "hers", "bytes": "others", "quota": "small", "reads": "hers", "writes": "others", "misses": "small"} {
		_, page := answer(h, local("GET", "/?sort="+order))
		if links := bucketLink.FindAllStringSubmatch(page, -1); len(links) != 4 || links[0][1] != want {
			t.Errorf("by %s: got %q, want 4 buckets from %s", order, links, want)
		}
	}
}

func TestUsersSeeOnlyTheUseOfTheirBuckets(t *testing.T) {
	everyone, restricted := console.New(usedCluster(t, false)), console.New(usedCluster(t, true))
	for _, c := range []struct {
		h    *console.Handler
		path string
		has  []string
	}{
		{everyone, "/", []string{
			"<td>5,000</td><td>2 KiB</td><td>50% of 4 KiB", ">~70</td>", ">~3 GiB</td>", "<td>1,234</td>", `class="off">100% of 9 B`, "<td>?</td>",
			"the disk is low; largest buckets: &#34;others&#34; (about 3 GiB), &#34;hers&#34; (2 KiB), &#34;small&#34; (9 B)<", hostileShown, "node start",
		}},
		{everyone, "/", []string{"the disk is low; largest buckets: &#34;others&#34; (about 3 GiB), &#34;hers&#34; (2 KiB), &#34;small&#34; (9 B)<"}}, // only once
		{everyone, "/", []string{"over quota</p><p>&#34;small&#34; has 9 B of 9 B.</p>"}},
		{restricted, "/", []string{"over quota</p></div>"}},
		{everyone, "/", []string{"<td>1</td><td>99%</td>", ">90%<", ">compaction<", ">60%<", ">900 MB<"}},
		{restricted, "/", []string{">n1, n2<", ">40%<", ">compaction<"}},
		{restricted, "/", []string{"Writes to 1 bucket are held back", `<bdi>hers</bdi></a> <a class="warning" href="#held-back"`}},
		{restricted, "/top", []string{`<bdi>hers</bdi></a> <a class="warning" href="#held-back"`, ">n1, n2<", ">40%<"}},
		{everyone, "/", []string{"Writes to 2 buckets are held back", "<bdi>small</bdi></a></th>"}},
		{everyone, "/top", []string{`key">` + hostileShown, "her-key"}},
		{everyone, "/activity", []string{hostileShown, "node start"}},
		{restricted, "/", []string{"the disk is low; largest buckets: &#34;hers&#34; (2 KiB)<", "node start"}},
		{restricted, "/top", []string{"her-key"}},
		{restricted, "/top?bucket=secret", []string{"You may not read this bucket"}},
		{restricted, "/activity", []string{"node start"}},
	} {
		r := local("GET", c.path)
		r.SetBasicAuth("ann", secret)
		_, page := answer(c.h, r)
		for _, want := range c.has {
			if !strings.Contains(page, want) {
				t.Errorf("%s lacks %s:\n%s", c.path, want, page)
			}
		}
		if strings.Contains(page, "<img") || strings.ContainsAny(page, "\u202e\x1b") || c.h == restricted && strings.Contains(page, "others") {
			t.Errorf("%s has markup, an invisible character, or a bucket that the user may not read:\n%s", c.path, page)
		}
	}
}

func TestBucketsAreListedWithoutSizes(t *testing.T) {
	cfg := usedCluster(t, false)
	cfg.Sizes = func(context.Context) ([]kv.BucketSize, error) { return nil, errors.New("update all nodes") }
	got, page := answer(console.New(cfg), local("GET", "/"))
	if got.StatusCode != 200 || len(bucketLink.FindAllString(page, -1)) != 4 || !strings.Contains(page, "out of date: update all nodes") || !strings.Contains(page, "the disk is low<") {
		t.Errorf("got status %d, want 200, all buckets and the reason:\n%s", got.StatusCode, page)
	}
}
