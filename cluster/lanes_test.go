package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/watch"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// remoteClient returns a coordinator that, like a client's, has no replicas.
func (c *testCluster) remoteClient(i int) *coordinator.Coordinator {
	n := c.Nodes[i]
	co, err := coordinator.New(coordinator.Config{Call: n.peers.Call, FetchMap: n.peers.FetchMap})
	testkit.Must(c.t, err)
	return co
}

// 24 shards on 6 lanes: all clients read and write all keys, and each increment counts once, although
// a node restarts meanwhile.
func TestMoreShardsThanLanes(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards, cfg.lanes = 24, 6 })
		c.startAll()
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "b")
		if m := c.Nodes[0].currentMap(); len(m.Groups) != 24 || m.LaneCount() != 6 {
			t.Fatalf("%d shards on %d lanes, want 24 on 6", len(m.Groups), m.LaneCount())
		}
		id, err := c.Nodes[0].coord.OpenBucket(t.Context(), "b")
		testkit.Must(t, err)
		remote := c.remoteClient(0)
		session := remote.NewSessions()

		pairs := somePairs(3000, "first")
		pairs[7].Value = make([]byte, 1<<20) // several commands
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		got, err := remote.GetMany(t.Context(), id, keysOf(pairs))
		testkit.Must(t, err)
		for i, p := range got {
			if p == nil || string(p.Value) != string(pairs[i].Value) {
				t.Fatalf("a remote client reads %.40v for %s", p, pairs[i].Key)
			}
		}
		pairs = somePairs(3000, "second")
		pairs[8].Value = make([]byte, 1<<20)
		testkit.Must(t, session.SetMany(t.Context(), id, pairs))
		expect(t, "a client", b, pairs)
		expect(t, "a client through a node", c.through(1, "b"), pairs)

		if keys := listLanes(t, remote, id); !slices.Equal(keys, keysOf(pairs)) {
			t.Errorf("a remote client lists %d keys, want %d", len(keys), len(pairs))
		}
		nodes := 0
		through := remote.Through(func(ctx context.Context, method byte, request []byte) ([]byte, error) {
			nodes++ // as behind a load balancer
			return c.Nodes[0].peers.Call(ctx, c.Nodes[nodes%3].self.Name, method, request)
		})
		watchLanes(t, id, remote.Watch, session)
		watchLanes(t, id, through.Watch, session)
		scanned, err := c.scanLanes(t.Context(), remote, id)
		testkit.Must(t, err)
		if len(scanned) != len(pairs) {
			t.Errorf("scans of all lanes have %d pairs, want %d", len(scanned), len(pairs))
		}
		expect(t, "a client", b, scanned)

		const counters, rounds = 8, 60
		var all sync.WaitGroup
		for n := range counters {
			all.Go(func() {
				for range rounds {
					if _, err := session.Increment(t.Context(), id, fmt.Sprint("counter ", n), 1); err != nil {
						t.Errorf("increment: %v", err)
					}
				}
			})
		}
		c.Stop(2)
		c.Start(2)
		all.Wait()
		var want []kv.Pair
		for n := range counters {
			want = append(want, kv.Pair{Key: fmt.Sprint("counter ", n), Value: fmt.Append(nil, rounds)})
		}
		expect(t, "a client", b, want)
	})
}

// listLanes returns all keys of a bucket, sorted.
func listLanes(t *testing.T, remote *coordinator.Coordinator, bucket uint64) (keys []string) {
	t.Helper()
	for cursor := uint64(0); ; {
		page, next, err := remote.List(t.Context(), bucket, cursor)
		testkit.Must(t, err)
		keys = append(keys, page...)
		if next == 0 {
			slices.Sort(keys)
			return keys
		}
		cursor = next
	}
}

// watchLanes checks that a remote client's watch reports all changes, in order for each key, and
// resumes where it ended.
func watchLanes(t *testing.T, bucket uint64, begin func(context.Context, watch.Options) (*watch.Watcher, error), session *coordinator.Sessions) {
	t.Helper()
	const keys = 200
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
	defer cancel()
	o := watch.Options{Bucket: bucket, Prefix: "key-"}
	w, err := begin(ctx, o)
	testkit.Must(t, err)
	testkit.Must(t, w.Begin(ctx))
	for round := range 6 {
		if round%2 == 1 { // the watch resumes after the changes
			o.Token = w.Token()
			w.Close()
		}
		testkit.Must(t, session.SetMany(ctx, bucket, somePairs(keys, fmt.Sprint(round))))
		testkit.Must(t, session.SetMany(ctx, bucket, somePairs(keys, fmt.Sprint(round, " again"))))
		if round%2 == 1 {
			w, err = begin(ctx, o)
			testkit.Must(t, err)
		}
		seen := make(map[string]int)
		for n := 0; n < 2*keys; {
			events, gone, err := w.Next(ctx)
			testkit.Must(t, err)
			for i := range events {
				e := &events[i]
				want := []string{fmt.Sprint(round, " of"), fmt.Sprint(round, " again of")}[min(seen[e.Key], 1)]
				seen[e.Key]++
				if seen[e.Key] > 2 || !strings.HasPrefix(string(e.Value), want) {
					t.Fatalf("round %d: change %d of %s is %q, want %q", round, seen[e.Key], e.Key, e.Value, want)
				}
			}
			n += len(events)
			if gone {
				t.Fatalf("round %d: events are gone after %d", round, n)
			}
		}
	}
	w.Close()
}

// scanLanes returns the pairs of a bucket as a remote client's backup reads them.
func (c *testCluster) scanLanes(ctx context.Context, remote *coordinator.Coordinator, bucket uint64) (got []kv.Pair, err error) {
	call := func(ctx context.Context, r *wire.BackupRequest) ([]byte, error) {
		return c.Nodes[0].peers.Call(ctx, r.Node, wire.MethodBackup, r.Append(nil))
	}
	for lane := range remote.Map().LaneCount() {
		r := wire.BackupRequest{Op: wire.BackupBegin, Shard: sharding.Shard(lane + 1)}
		node, a, err := remote.Backup(ctx, r, call)
		if err != nil {
			return nil, err
		}
		r = wire.BackupRequest{Op: wire.BackupRead, Node: node, Shard: r.Shard, Scan: a.Scan, Most: 10_000}
		for {
			a, err := remote.BackupFrom(ctx, r, call)
			if err != nil {
				return nil, err
			}
			pairs, err := wire.ScannedPairs(a.Pairs)
			if err != nil {
				return nil, err
			}
			for _, p := range pairs {
				if p.Bucket == bucketid.Of(bucket) {
					got = append(got, kv.Pair{Key: string(p.Key), Value: p.Value})
				}
			}
			r.From = a.Next
			if r.From == "" {
				break
			}
		}
		r.Op = wire.BackupEnd
		_, _ = call(ctx, &r) // a scan that continued in another shard has ended already
	}
	return got, nil
}

// TestClientsWhileShardsSplit: nodes and clients write, count, remove, list, watch and scan while
// shards split. Nothing is lost, repeated or missing, and every call succeeds.
func TestClientsWhileShardsSplit(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		const founded, splits, keys = 2, 6, 300
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards = founded })
		c.startAll()
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "b")
		testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
		_, id := b.ID()
		remote, own := c.remoteClient(0), c.Nodes[1].Coordinator()
		testkit.Must(t, b.SetMany(t.Context(), somePairs(keys, "steady")))

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var all sync.WaitGroup
		for name, co := range map[string]*coordinator.Coordinator{"remote": remote, "node": own} {
			ready := make(chan struct{})
			all.Go(func() {
				if err := watchDuringSplits(ctx, co, id, name, ready); err != nil {
					t.Errorf("%s, watch: %v", name, err)
				}
			})
			<-ready
			all.Go(func() {
				session, slowest := co.NewSessions(), time.Duration(0)
				for n := 1; ctx.Err() == nil; n++ {
					began := time.Now()
					if err := useDuringSplits(t.Context(), co, session, id, name, n, keys); err != nil {
						t.Errorf("%s, round %d: %v", name, n, err)
						return
					}
					slowest = max(slowest, time.Since(began))
				}
				t.Logf("%s: the slowest round took %v", name, slowest)
			})
		}
		all.Go(func() {
			for ctx.Err() == nil {
				pairs, err := c.scanLanes(t.Context(), remote, id)
				pairs = slices.DeleteFunc(pairs, func(p kv.Pair) bool { return !strings.HasPrefix(p.Key, "key-") })
				if err != nil || len(pairs) != keys {
					t.Errorf("a backup has %d pairs, want %d (%v)", len(pairs), keys, err)
					return
				}
			}
		})
		for i := range splits {
			s, _ := c.anyMap().Widest()
			c.beginSplit(s)
			c.hasShards(founded + i + 1)
		}
		stop()
		all.Wait()
	})
}

// useDuringSplits sets, counts, lists and removes keys.
func useDuringSplits(ctx context.Context, co *coordinator.Coordinator, session *coordinator.Sessions, bucket uint64, name string, round, keys int) error {
	if n, err := session.Increment(ctx, bucket, name+" rounds", 1); err != nil || n != int64(round) {
		return fmt.Errorf("the sum is %d: %w", n, err)
	}
	var pairs []kv.Pair
	for i := range 40 {
		pairs = append(pairs, kv.Pair{Key: fmt.Sprint(name, " ", i), Value: fmt.Append(nil, round)})
	}
	if err := session.SetMany(ctx, bucket, pairs); err != nil {
		return err
	}
	got, err := co.GetMany(ctx, bucket, keysOf(pairs))
	if err != nil {
		return err
	}
	for i, p := range got {
		if p == nil || string(p.Value) != fmt.Sprint(round) {
			return fmt.Errorf("%s is %v", pairs[i].Key, p)
		}
	}
	steady := 0
	for cursor := uint64(0); ; {
		page, next, err := co.List(ctx, bucket, cursor)
		if err != nil {
			return err
		}
		for _, key := range page {
			if strings.HasPrefix(key, "key-") {
				steady++
			}
		}
		cursor = next
		if next == 0 {
			break
		}
	}
	if steady != keys {
		return fmt.Errorf("%d keys are listed, want %d", steady, keys)
	}
	if n, err := session.Remove(ctx, bucket, keysOf(pairs)); err != nil || n != len(pairs) {
		return fmt.Errorf("%d of %d keys were removed: %w", n, len(pairs), err)
	}
	return nil
}

// watchDuringSplits checks that the numbers of each key are reported once and in order until ctx ends.
func watchDuringSplits(ctx context.Context, co *coordinator.Coordinator, bucket uint64, name string, ready chan struct{}) error {
	w, err := co.Watch(ctx, watch.Options{Bucket: bucket, Prefix: name + " "})
	if err == nil {
		defer w.Close()
		err = w.Begin(ctx)
	}
	close(ready)
	last := make(map[string]int)
	for err == nil {
		events, gone, next := w.Next(ctx)
		if ctx.Err() != nil {
			return nil
		}
		for i := range events {
			e := &events[i]
			if e.Kind != kv.EventSet {
				continue
			}
			if string(e.Value) != fmt.Sprint(last[e.Key]+1) {
				return fmt.Errorf("%s is %s after %d", e.Key, e.Value, last[e.Key])
			}
			last[e.Key]++
		}
		if err = next; gone && err == nil {
			err = errors.New("events are gone")
		}
	}
	return err
}
