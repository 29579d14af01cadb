package backup

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/loads"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// fill writes pairs with one value to all shards, and returns them. They take several small pages.
func (s *site) fill(b *client.Bucket, value string) map[string]string {
	content := make(map[string]string)
	var pairs []kv.Pair
	for i := range 100 {
		p := kv.Pair{Key: fmt.Sprint(value, i), Value: bytes.Repeat([]byte(value), 400)}
		content[p.Key] = string(p.Value)
		pairs = append(pairs, p)
	}
	testkit.Must(s.t, b.SetMany(s.t.Context(), pairs))
	return content
}

// reload replaces the bucket "b", and returns its new content.
func (s *site) reload(value, keepAs string) map[string]string {
	content := s.fill(s.create("next"), value)
	testkit.Must(s.t, s.client.ReplaceBucket(s.t.Context(), "b", "next", kv.ReplaceOptions{KeepAs: keepAs}))
	return content
}

func wantContent(t *testing.T, c *client.Client, bucket string, want map[string]string) {
	t.Helper()
	if got := contentOf(t, c, bucket); !maps.Equal(got, want) {
		t.Errorf("bucket %s: got %.8q, want %.8q", bucket, got, want)
	}
}

func wantBuckets(t *testing.T, c *client.Client, want ...string) {
	t.Helper()
	if got, err := c.ListBuckets(t.Context()); err != nil || !slices.Equal(got, want) {
		t.Errorf("got the buckets %q, %v, want %q", got, err, want)
	}
}

// changingCluster calls a function before each read of the catalogue.
type changingCluster struct {
	scanClient
	reads  int
	change func(read int)
}

func (c *changingCluster) Catalogue(ctx context.Context) (*client.Catalogue, error) {
	c.change(c.reads)
	c.reads++
	return c.scanClient.Catalogue(ctx)
}

func TestABucketIsReplacedDuringABackup(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		old, other := s.fill(s.bucket, "old"), s.fill(s.create("other"), "other")
		var newest map[string]string
		from := &changingCluster{scanClient: scanClient{s.client}, change: func(read int) {
			switch read {
			case 1: // the scans have none of this load
				s.reload("new", "kept")
			case 2: // nor has the first round
				newest = s.reload("newest", "")
				s.fill(s.create("later"), "later")
				splitShard(t, s.client, 1)
			}
		}}
		var file bytes.Buffer
		_, err := Config{}.withDefaults().make(ctx, from, &file, nil)
		testkit.Must(t, err)
		r, err := open(t, file.Bytes())
		testkit.Must(t, err)
		testkit.Must(t, Config{}.Verify(ctx, r))
		fresh := startCluster(t)
		_, err = Config{}.Restore(ctx, r, fresh, RestoreOptions{})
		testkit.Must(t, err)
		wantBuckets(t, fresh, "b", "kept", "other")
		wantContent(t, fresh, "b", newest)
		wantContent(t, fresh, "kept", old)
		wantContent(t, fresh, "other", other)

		from.change = func(int) { s.reload("again", "") }
		if _, err := (Config{}).withDefaults().make(ctx, from, &file, nil); err == nil || !strings.Contains(err.Error(), "replaced 10 times") {
			t.Errorf("got %v, want that the backup gives up", err)
		}
	})
}

func TestAnArchiveFollowsTheNames(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		old := s.fill(s.bucket, "old")
		s.options.maxDelay = time.Second
		stop := s.follow()
		want := map[time.Time]map[string]string{s.moment(): old}
		fresh := s.reload("new", "kept")
		want[s.moment()] = fresh
		testkit.Must(t, s.client.ReplaceBucket(ctx, "b", "kept", kv.ReplaceOptions{}))
		want[s.moment()] = old
		newest := s.reload("newest", "")
		want[s.moment()] = newest
		testkit.Must(t, s.client.RenameBucket(ctx, "b", "renamed"))
		a := s.archived(stop)

		var switches []time.Time
		testkit.Must(t, a.History(ctx, "b", nil, time.Time{}, func(e Event) error {
			if e.Kind == EventBucketReplaced {
				switches = append(switches, e.At)
			}
			return nil
		}))
		if len(switches) != 3 {
			t.Fatalf("got replacements at %v, want 3", switches)
		}
		want[switches[0]] = fresh // even the first moment has the whole load
		want[switches[2]] = newest
		for at, content := range want {
			s.expect(at, content)
		}
		_, err := s.restore(a.place, time.Time{})
		wantError(t, err, ErrNoBucket, "it has renamed")
		done, err := Config{}.RestoreAt(ctx, a, switches[0], s.client, RestoreOptions{Bucket: "kept", As: "renamed", Replace: true})
		if err != nil || done.Pairs != int64(len(old)) {
			t.Errorf("got %+v, %v, want %d pairs", done, err, len(old))
		}
		wantContent(t, s.client, "renamed", old)

		// The bucket is replaced while the backup process is stopped. Retention then deletes the files from before that.
		testkit.Must(t, s.client.RenameBucket(ctx, "renamed", "b"))
		last := s.reload("last", "")
		s.options.KeepFor = 2 * time.Second
		bases := files(t, s.dir, ".base")
		stop = s.follow()
		testkit.Await(t, "retention deletes the first base", func() bool { return !slices.Contains(files(t, s.dir, ".base"), bases[0]) })
		s.archived(stop)
		s.expect(time.Time{}, last)
	})
}

func TestASwitchGetsItsLatestMoment(t *testing.T) {
	f := &follower{Config: Config{}.withDefaults(), chain: &Chain{}}
	if got := f.dateSwitch(bounds{1000, 1500}); got != 1501 || len(f.chain.Gaps) != 0 {
		t.Errorf("got %d and the gaps %v, want 1501 and none", got, f.chain.Gaps)
	}
	if got := f.dateSwitch(bounds{2000, 3000}); got != 3001 || !slices.Equal(f.chain.Gaps, []Gap{{From: 2000, To: 3001, Cause: CauseUndated}}) {
		t.Errorf("got %d and the gaps %v, want a gap up to 3001", got, f.chain.Gaps)
	}
}

// beforePairs returns a Config that calls a function between creating the buckets and writing their pairs.
func beforePairs(call func()) Config {
	phases := 0
	return Config{Watch: func(func() transfer.Progress) func() {
		phases++
		if phases == 2 {
			call()
		}
		return func() {}
	}}
}

func TestARestoreReplacesABucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		s.create("empty")
		good := s.fill(s.bucket, "good")
		testkit.Must(t, s.client.SetQuota(ctx, "b", 1<<29))
		r := backUp(t, s.client)
		testkit.Must(t, s.client.SetQuota(ctx, "b", 1<<30))
		bad := s.reload("bad", "")

		interrupted, cancel := context.WithCancel(ctx)
		defer cancel()
		o := RestoreOptions{Bucket: "b", Replace: true, KeepAs: "kept"}
		_, err := beforePairs(cancel).Restore(interrupted, r, s.client, o)
		wantError(t, err, context.Canceled, "no bucket was changed")
		empty := RestoreOptions{Bucket: "empty", As: "b", Replace: true}
		_, err = Config{}.Restore(ctx, r, s.client, empty)
		wantError(t, err, reload.ErrEmpty, "unchanged")
		wantBuckets(t, s.client, "b", "empty")

		done, err := Config{}.Restore(ctx, r, s.client, o)
		if err != nil || done.Replaced.KeptAs != "kept" {
			t.Fatalf("got %+v, %v, want that the old contents are kept", done, err)
		}
		wantContent(t, s.client, "b", good)
		wantContent(t, s.client, "kept", bad)
		wantQuota(t, s.client, "b", 1<<30)
		empty.AllowEmpty = true
		_, err = Config{}.Restore(ctx, r, s.client, empty)
		testkit.Must(t, err)
		wantContent(t, s.client, "b", nil)
	})
}

func TestARestorePublishesTheNameLast(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		content := s.fill(s.bucket, "v")
		running, err := loads.Begin(ctx, s.client, loads.Plan{Target: "b", Replace: true})
		testkit.Must(t, err)
		r := backUp(t, s.client)
		clientCreates := func() { testkit.Must(t, s.create("b").Set(ctx, "session", nil)) }

		testkit.Must(t, s.client.DeleteBucket(ctx, "b"))
		_, err = beforePairs(clientCreates).Restore(ctx, r, s.client, RestoreOptions{Bucket: "b"})
		wantError(t, err, ErrHalfRestored, "a client has created these buckets meanwhile: b")
		wantContent(t, s.client, "b", map[string]string{"session": ""})

		// The next restore removes that one's load, but not the import's.
		testkit.Must(t, s.client.DeleteBucket(ctx, "b"))
		done, err := beforePairs(clientCreates).Restore(ctx, r, s.client, RestoreOptions{Existing: true})
		if err != nil || done.Buckets != 1 || done.Pairs != int64(len(content)) || done.Missing != 0 {
			t.Errorf("got %+v, %v, want one bucket with %d pairs", done, err, len(content))
		}
		content["session"] = ""
		wantContent(t, s.client, "b", content)
		wantBuckets(t, s.client, "b", running.Bucket.Name())
	})
}

func TestOnlySomeSmallBucketsBecomeLoads(t *testing.T) {
	for pairs, want := range map[int64]int{0: 1, 1: maxSmallLoads, minLargePairs: 2000} {
		buckets := make([]Bucket, 2000)
		for i := range buckets {
			buckets[i] = Bucket{ID: uint64(i), Pairs: pairs}
		}
		buckets[1999].Pairs++
		if got := chooseLoads(buckets); len(got) != want || !got[1999] {
			t.Errorf("buckets of %d pairs: got %d loads, want %d with the largest", pairs, len(got), want)
		}
	}
}
