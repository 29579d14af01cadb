package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// taggedBucket creates a bucket with hash tags, waits until it takes writes, and returns it with its handle.
func taggedBucket(t testing.TB, c *testCluster, name string) (*client.Client, *client.Bucket, uint64) {
	t.Helper()
	cl := c.Client(c.ClientConfig())
	testkit.Must(t, cl.CreateBucketWith(t.Context(), name, kv.BucketOptions{HashTags: true}))
	b, err := cl.Bucket(t.Context(), name)
	testkit.Must(t, err)
	testkit.Must(t, b.DeleteMany(t.Context(), keysOf(somePairs(100, ""))))
	id, err := c.Nodes[0].coord.OpenBucket(t.Context(), name)
	testkit.Must(t, err)
	return cl, b, id
}

// taggedSets returns sets of n keys with a tag. Each key has the tag's length and 8 bytes, and its value the rest of size.
func taggedSets(tag string, n, size int, fill byte) []kv.Change {
	changes, value := make([]kv.Change, n), bytes.Repeat([]byte{fill}, size-len(tag)-8)
	for i := range changes {
		changes[i] = kv.Change{Key: fmt.Sprintf("{%s}%06d", tag, i), Do: kv.ChangeSet, Value: value}
	}
	return changes
}

func deletesOf(sets []kv.Change) []kv.Change {
	changes := make([]kv.Change, len(sets))
	for i := range sets {
		changes[i] = kv.Change{Key: sets[i].Key, Do: kv.ChangeDelete}
	}
	return changes
}

// wantVersion fails unless all keys have their values with a version, or are missing if that is 0.
func wantVersion(t *testing.T, b *client.Bucket, sets []kv.Change, version uint64) {
	t.Helper()
	for some := range slices.Chunk(sets, 10_000) {
		var keys []string
		for _, c := range some {
			keys = append(keys, c.Key)
		}
		items, err := b.Items(t.Context(), keys)
		testkit.Must(t, err)
		for i, item := range items {
			if item == nil && version != 0 || item != nil && (item.Version != version || !bytes.Equal(item.Value, some[i].Value)) {
				t.Fatalf("%s is %.50v, want version %d", keys[i], fmt.Sprint(item), version)
			}
		}
	}
}

// upperTag returns a tag that a split of the only shard gives to the child.
func upperTag(bucket uint64) string {
	tag := "a"
	for sharding.SlotOf(sharding.HashString(bucket, "{"+tag+"}")) < sharding.Slots*7/8 {
		tag += "a"
	}
	return tag
}

// leaderOfShard waits until a node leads a shard.
func (c *testCluster) leaderOfShard(s sharding.Shard) (leader int) {
	testkit.Await(c.t, "a leader", func() bool {
		leader = slices.IndexFunc(c.Nodes, func(n *Node) bool { return n != nil && n.replica(s) != nil && n.replica(s).Leads() })
		return leader >= 0
	})
	return leader
}

// interrupted returns sessions whose first change reaches its leader only up to a share of its commands. Then
// the fault happens, and the answer is lost.
func interrupted(t *testing.T, n *Node, percent int, fault func()) *coordinator.Sessions {
	send := func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
		call := func(request []byte) ([]byte, error) {
			if node == n.self.Name {
				return n.serveData(ctx, method, request)
			}
			return network{n}.Call(ctx, node, method, request)
		}
		if method != wire.MethodParts || fault == nil {
			return call(request)
		}
		q, err := wire.DecodeRequest(request)
		testkit.Must(t, err)
		p := &q.Parts[0]
		p.Commands = p.Commands[:len(p.Commands)*percent/100]
		answer, err := call(q.Append(nil))
		if err != nil {
			return nil, err
		}
		a, err := wire.DecodeAnswer(answer)
		testkit.Must(t, err)
		if results := a.Parts[0].Results; len(results) < len(p.Commands) || results[len(results)-1].Outcome != kv.OutcomeApplied {
			return answer, nil
		}
		fault()
		fault = nil
		return nil, transport.ErrLost
	}
	co, err := coordinator.New(coordinator.Config{
		Self: n.self.Name, Call: send, FetchMap: n.peers.FetchMap,
		Serve: func(ctx context.Context, method byte, request []byte) ([]byte, error) {
			return send(ctx, n.self.Name, method, request)
		},
	})
	testkit.Must(t, err)
	return co.NewSessions()
}

func TestLargeChangesSurviveFaults(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startSplittable(t, 3, 1)
		_, b, id := taggedBucket(t, c, "files")
		ctx, cancel := context.WithTimeout(t.Context(), longLimit)
		defer cancel()
		sets := taggedSets(upperTag(id), 12_000, 200, 'v')
		shard := func() sharding.Shard { return c.anyMap().ShardOfKey(id, sets[0].Key) }
		shards := 1
		for _, fault := range []string{"split", "failover"} {
			for _, step := range []struct {
				changes []kv.Change
				percent int
			}{
				{append([]kv.Change{{Key: sets[0].Key, Check: true}}, sets...), 50}, // a second application would conflict
				{slices.Repeat(deletesOf(sets), 3), map[string]int{"split": 100, "failover": 50}[fault]},
			} {
				leader, happened := c.leaderOfShard(shard()), false
				before, err := b.Items(ctx, []string{sets[0].Key})
				testkit.Must(t, err)
				value, err := interrupted(t, c.Nodes[(leader+1)%3], step.percent, func() {
					happened = true
					if before[0] != nil && step.percent < 100 {
						wantVersion(t, b, sets, before[0].Version)
					} else {
						wantVersion(t, b, sets, 0)
					}
					if fault == "failover" {
						c.Halt(leader)
						return
					}
					c.beginSplit(shard())
					shards++
					c.hasShards(shards)
				}).Change(ctx, id, step.changes)
				if err != nil || !happened {
					t.Fatalf("a change with a %s, which has happened: %t: %v", fault, happened, err)
				}
				if before[0] == nil {
					wantVersion(t, b, sets, value)
				} else {
					wantVersion(t, b, sets, 0)
					if value != uint64(len(sets)) {
						t.Errorf("with a %s, %d keys were deleted, want %d", fault, value, len(sets))
					}
				}
				if fault == "failover" {
					c.Start(leader)
					c.hasShards(shards)
				}
			}
		}
		testkit.Eventually(t, func() string { return c.differ(shard()) })
	})
}

func TestTheLargestChanges(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		c := startSplittable(t, 1, 4)
		cl, routed, _ := taggedBucket(t, c, "logs")
		ctx, cancel := context.WithTimeout(t.Context(), 3*longLimit)
		defer cancel()
		for name, b := range map[string]*client.Bucket{"routed": routed, "through": c.through(0, "logs")} {
			for want, sets := range map[string][]kv.Change{
				"too large: a batch of 33554433 bytes, at most 33554432 are allowed": taggedSets(name, 4, 8<<20, 'b'),
				"too large: 250001 changes, at most 250000 can be made together":     taggedSets(name, kv.MaxChanges, 20, 'm'),
			} {
				if _, err := b.Change(ctx, append(sets, kv.Change{Key: "x", Check: true})...); !errors.Is(err, kv.ErrTooLarge) || !strings.HasSuffix(err.Error(), want) {
					t.Errorf("%s: got %v, want %s", name, err, want)
				}
				version, err := b.Change(ctx, sets...)
				testkit.Must(t, err)
				wantVersion(t, b, sets, version)
			}
		}

		// A watcher gets every event of the change that has the most.
		sets, events := taggedSets("watched", kv.MaxChanges, 32<<20/kv.MaxChanges, 'w'), 0
		for e, err := range routed.Watch(ctx, client.WatchOptions{Prefix: "{watched}", Present: true}) {
			testkit.Must(t, err)
			switch {
			case e.Initial:
			case e.Kind == kv.EventReady:
				testkit.Must(t, second(routed.Change(ctx, sets...)))
			case e.Kind != kv.EventSet || e.Key != sets[events].Key || !bytes.Equal(e.Value, sets[events].Value):
				t.Fatalf("event %d is %+v, want the set of %s", events, e, sets[events].Key)
			default:
				events++
			}
			if events == len(sets) {
				break
			}
		}

		reachQuota(t, cl, routed)
		if _, err := routed.Change(ctx, append(deletesOf(sets[:50_000]), sets[0])...); !errors.Is(err, kv.ErrQuota) {
			t.Errorf("a change with a set at the quota: got %v, want %v", err, kv.ErrQuota)
		}
		if deleted, err := routed.Change(ctx, deletesOf(sets)...); deleted != kv.MaxChanges || err != nil {
			t.Errorf("at the quota, %d keys were deleted, %v; want %d", deleted, err, kv.MaxChanges)
		}
	})
}

// startInOldestFormat starts a node that works as it does beside those of codec.OldestRelease.
func startInOldestFormat(t *testing.T) *testCluster {
	c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.ClusterVersion = codec.OldestVersion })
	c.startAll()
	testkit.Eventually(t, func() string { return c.versions(codec.OldestVersion) })
	return c
}

func TestLargeChangesInTheOldestFormat(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startInOldestFormat(t)
		_, b, _ := taggedBucket(t, c, "files")
		sets := taggedSets("a", 2, 200_000, 'v')
		version, err := b.Change(t.Context(), sets...)
		testkit.Must(t, err)
		wantVersion(t, b, sets, version)
	})
}

func BenchmarkChange(b *testing.B) {
	c := startCluster(b, 3)
	testkit.Eventually(b, func() string { return c.versions(codec.NewestVersion) })
	_, files, _ := taggedBucket(b, c, "files")
	small := taggedSets("small", 200_000, 30, 'v')
	for _, size := range []struct {
		name    string
		changes []kv.Change
	}{
		{"2 keys", taggedSets("two", 2, 100, 'v')},
		{"1 MiB", taggedSets("one", 1024, 1024, 'v')},
		{"32 MiB", taggedSets("all", 1024, 32<<10, 'v')},
		{"200000 keys", small},
		{"200000 deletes", deletesOf(small)},
	} {
		b.Run(size.name, func(b *testing.B) {
			for b.Loop() {
				if size.changes[0].Do == kv.ChangeDelete {
					b.StopTimer()
					testkit.Must(b, second(files.Change(b.Context(), small...)))
					b.StartTimer()
				}
				testkit.Must(b, second(files.Change(b.Context(), size.changes...)))
			}
		})
	}
}
