package replica_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// firstBucket has the counters.
const firstBucket = "b0"

// counters is a client that increments keys of both halves.
type counters struct {
	bucket *client.Bucket
	counts map[string]int
}

func (c *probedCluster) newCounters() *counters {
	bucket, err := c.sim.NewClient(client.Config{Timeout: simWaitLimit}).Bucket(c.t.Context(), firstBucket)
	testkit.Must(c.t, err)
	return &counters{bucket: bucket, counts: make(map[string]int)}
}

// run increments keys until it is stopped. It slows down, so that long waits cost little.
func (k *counters) run(number int, stop *atomic.Bool) error {
	const keys, firstPause, lastPause = 8, 40 * time.Millisecond, 400 * time.Millisecond
	for i, began := 0, time.Now(); i < keys || !stop.Load(); i++ {
		time.Sleep(rand.N(min(firstPause+time.Since(began)/20, lastPause)))
		key := fmt.Sprint("key ", number, " ", i%keys)
		if _, err := k.bucket.Increment(context.Background(), key, 1); err != nil {
			return fmt.Errorf("%q: %w", key, err)
		}
		k.counts[key]++
	}
	return nil
}

// propose proposes a command to the leader of a shard, if there is one.
func (c *probedCluster) propose(s sharding.Shard, command []byte) wire.Result {
	for _, n := range c.all() {
		r := n.leads(s)
		if r == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		wait, err := r.Propose(ctx, [][]byte{command})
		if err != nil {
			return wire.Result{}
		}
		if results := wait(ctx); len(results) == 1 && !n.down.Load() { // a dead process answers nobody
			return results[0]
		}
	}
	return wire.Result{}
}

// underWrites runs a test while clients write, and then checks all that they have written.
func (c *probedCluster) underWrites(test func()) {
	c.t.Helper()
	var stop atomic.Bool
	var busy sync.WaitGroup
	var clients []*counters
	for number := range 4 {
		k := c.newCounters()
		clients = append(clients, k)
		busy.Go(func() { c.sim.Must(k.run(number, &stop)) })
	}
	time.Sleep(50 * time.Millisecond)
	test()
	time.Sleep(50 * time.Millisecond)
	stop.Store(true)
	busy.Wait()
	c.check(clients)
}

// check checks that all replicas are the same, and that each key has one owner, which has counted it once for
// each call.
func (c *probedCluster) check(clients []*counters) {
	c.t.Helper()
	m := c.newestMap()
	for s := sharding.Shard(1); m.Group(s) != nil; s++ {
		var hashes []fsm.StateHash
		c.eventually(func() string {
			hashes = nil
			for _, id := range m.Group(s).Replicas {
				n := c.node(id)
				r := n.set.Get(s)
				if r == nil || r.Raft() == nil || r.MustCatchUp() {
					return fmt.Sprintf("%s has no full replica of shard %d", n.id, s)
				}
				if got, want := r.Data().Slots(), m.Group(s).Range; got != want {
					return fmt.Sprintf("shard %d has the slots %v on %s, and %v in the map", s, got, id, want)
				}
				hash, err := r.Machine().Hash(c.t.Context())
				testkit.Must(c.t, err)
				hashes = append(hashes, hash)
			}
			if len(slices.Compact(slices.Clone(hashes))) > 1 {
				return fmt.Sprintf("the replicas of shard %d differ: %+v", s, hashes)
			}
			return ""
		})
	}
	total := 0
	for _, k := range clients {
		_, bucket := k.bucket.ID()
		for key, count := range k.counts {
			total += count
			s := m.ShardOfKey(bucket, key)
			err := c.leader(s).Data().Get(bucket, []string{key}, func(_ int, p fsm.Pair) error {
				if want := strconv.Itoa(count); string(p.Value) != want && count+len(p.Value) > 0 {
					c.t.Errorf("%q of shard %d was counted to %q, want %s", key, s, p.Value, want)
				}
				return nil
			})
			testkit.Must(c.t, err)
		}
	}
	if total == 0 {
		c.t.Error("nothing was written: the test shows nothing")
	}
}

// fill writes pairs to all parts of a bucket, which it creates if necessary.
func (c *probedCluster) fill(name string) (id uint64) {
	c.t.Helper()
	bucket, err := c.sim.Admin.EnsureBucket(c.t.Context(), name, kv.BucketOptions{})
	testkit.Must(c.t, err)
	var pairs []kv.Pair
	for _, key := range filledKeys() {
		pairs = append(pairs, kv.Pair{Key: key, Value: []byte(name)})
	}
	testkit.Must(c.t, bucket.SetMany(c.t.Context(), pairs))
	_, id = bucket.ID()
	return id
}

func filledKeys() (keys []string) {
	for i := range 32 {
		keys = append(keys, fmt.Sprint("filled ", i))
	}
	return keys
}

// checkBucket checks that all replicas have the pairs of a filled bucket, or none if it was deleted.
func (c *probedCluster) checkBucket(name string, id uint64) {
	t, m := c.t, c.newestMap()
	t.Helper()
	_, exists, err := c.leader(sharding.Meta).Machine().(*fsm.Catalogue).Bucket(name)
	testkit.Must(t, err)
	for _, key := range filledKeys() {
		s := m.ShardOfKey(id, key)
		for _, node := range m.Group(s).Replicas {
			var got string
			err := c.node(node).set.Get(s).Data().Get(id, []string{key}, func(_ int, p fsm.Pair) error {
				got = string(p.Value)
				return nil
			})
			if exists && (err != nil || got != name) || !exists && !errors.Is(err, kv.ErrNoSuchStore) {
				t.Fatalf("bucket %s (exists: %t), shard %d on %s: %q is %q, %v", name, exists, s, node, key, got, err)
			}
		}
	}
}
