package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// An atomic change that touches more stored bytes than the limit is refused, and other writes are divided.
func TestChangesOfLargeValues(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1)
		testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cl := c.Client(c.ClientConfig())
		testkit.Must(t, cl.CreateBucketWith(ctx, "files", kv.BucketOptions{HashTags: true}))
		b, err := cl.Bucket(ctx, "files")
		testkit.Must(t, err)
		through := c.through(0, "files")
		value := bytes.Repeat([]byte("v"), kv.MaxValueBytes)
		var large []string
		for i := range kv.MaxTouchedBytes/kv.MaxValueBytes/2 + 1 { // the writes name each key twice, which counts twice
			large = append(large, fmt.Sprint("{a}", i))
			testkit.Must(t, b.Set(ctx, large[i], value))
		}
		small := somePairs(50, "small") // in all shards, which apply their parts at the first attempt
		testkit.Must(t, b.SetMany(ctx, small))
		all := slices.Concat(large, keysOf(small))
		ttls := func(keys []string, ttl time.Duration) (changes []kv.Change) {
			for _, key := range keys {
				change := kv.Change{Key: key, Do: kv.ChangeTTL, TTL: ttl}
				changes = append(changes, change, change)
			}
			return changes
		}
		wantTTL := func(step string, keys []string, ttl time.Duration) {
			t.Helper()
			for key := range slices.Chunk(keys, 1) {
				items, err := b.Items(ctx, key)
				testkit.Must(t, err)
				if got := items[0]; got.TTL > ttl || got.TTL < ttl-time.Minute*10 || slices.Contains(large, key[0]) && !bytes.Equal(got.Value, value) {
					t.Fatalf("%s: %s has %d bytes and a TTL of %v, want its value and %v", step, key, len(got.Value), got.TTL, ttl)
				}
			}
		}

		for name, view := range map[string]*client.Bucket{"routed": b, "through a node": through} {
			_, err := view.Change(ctx, ttls(large, time.Hour)...)
			failed, ok := errors.AsType[*kv.BatchError](err)
			if !ok || !errors.Is(err, kv.ErrTooLarge) || !strings.Contains(err.Error(), fmt.Sprint(kv.MaxTouchedBytes)) || failed.Outcomes[0] != kv.OutcomeNotApplied {
				t.Errorf("%s: got %v, want that it is too large and not applied, with the limit", name, err)
			}
		}
		wantTTL("refused", large, 0)
		_, err = b.Change(ctx, ttls(large[1:], time.Hour)...)
		testkit.Must(t, err)
		wantTTL("at the limit", large[1:], time.Hour)

		testkit.Must(t, through.ChangeMany(ctx, slices.Concat(ttls(all, 5*time.Hour), ttls(large[:1], 2*time.Hour))))
		wantTTL("independent changes", all[1:], 5*time.Hour)
		wantTTL("the later change of a key", all[:1], 2*time.Hour)

		coord := c.Nodes[0].coord
		id, err := coord.OpenBucket(ctx, "files")
		testkit.Must(t, err)
		gateway := coordinator.NewGatewayWriter(coord, coord.NewSessions())
		var sets []coordinator.ChangeSet
		for _, key := range large {
			sets = append(sets, coordinator.ChangeSet{Changes: ttls([]string{key}, 3*time.Hour)})
		}
		gateway.ChangeEach(ctx, id, sets)
		for _, set := range sets {
			testkit.Must(t, set.Err)
		}
		wantTTL("a pipeline", large, 3*time.Hour)

		if removed, err := gateway.Remove(ctx, id, slices.Concat(all, large, []string{"missing"})); removed != len(all) || err != nil {
			t.Errorf("removed %d keys, error %v, want %d", removed, err, len(all))
		}
	})
}

// A shard remembers only codec.MaxCallResults results of a call, and each command of changes has its own.
func TestTheLargestChangeManyFitsIntoOneShard(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		c, cl := singleNode(t)
		testkit.Must(t, cl.CreateBucketWith(t.Context(), "files", kv.BucketOptions{HashTags: true}))
		b, err := cl.Bucket(t.Context(), "files")
		testkit.Must(t, err)
		limits := kv.Limits{}.WithDefaults()
		for name, view := range map[string]*client.Bucket{"routed": b, "through a node": c.through(0, "files")} {
			changes := make([]kv.Change, 1024)
			for i := range changes {
				key := fmt.Sprintf("{a}%s %04d", name, i)
				changes[i] = kv.Change{Key: key, Do: kv.ChangeSet, Value: make([]byte, limits.BatchBytes/len(changes)-len(key)), TTL: time.Hour}
			}
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
			defer cancel()
			testkit.Must(t, view.ChangeMany(ctx, changes))
			if n, err := b.Count(ctx, "{a}"+name); int(n) != len(changes) || err != nil {
				t.Errorf("%s: %d keys exist, %v; want %d", name, n, err, len(changes))
			}
		}
	})
}
