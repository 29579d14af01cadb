package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// missingIndexes is a cluster whose replicas never hash at an index.
type missingIndexes struct{ *client.Client }

func (missingIndexes) HashAt(context.Context, sharding.NodeID, wire.HashAtRequest) (wire.HashAtAnswer, error) {
	return wire.HashAtAnswer{}, kv.ErrUnavailable
}

// Hash reaches one node late, so that the replicas of a shard under writes cannot be at the same index by chance.
func (m missingIndexes) Hash(ctx context.Context, node sharding.NodeID, shard sharding.Shard) (index, term, hash, rows uint64, err error) {
	if node == "n1" {
		time.Sleep(300 * time.Millisecond)
	}
	return m.Client.Hash(ctx, node, shard)
}

// changeStoredValue changes a value behind the back of a stopped node. All checksums remain valid.
func changeStoredValue(t *testing.T, n *nodesim.Node, value string) {
	db, err := pebble.Open(filepath.Join(n.Disk.Dir(), "store"), &pebble.Options{DisableWAL: true})
	testkit.Must(t, err)
	it, err := db.NewIter(nil)
	testkit.Must(t, err)
	for valid := it.First(); valid; valid = it.Next() {
		if head, found := strings.CutSuffix(string(it.Value()), value); found {
			testkit.Must(t, db.Set(it.Key(), []byte(head+strings.ToUpper(value)), pebble.NoSync))
		}
	}
	testkit.Must(t, errors.Join(it.Close(), db.Flush(), db.Close()))
}

func TestReplicasAreComparedUnderWrites(t *testing.T) {
	nodesim.Run(t, nodesim.Config{}, func(t *testing.T, c *nodesim.Cluster) {
		c.AwaitHealthy()
		ctx := t.Context()
		c.Must(c.Admin.CreateBucket(ctx, "b"))
		b, err := c.Admin.Bucket(ctx, "b")
		c.Must(err)
		c.Must(b.Set(ctx, "constant", []byte("a rare value")))
		c.Node("n3").SlowDown(memnet.Slowdown{Delay: 35 * time.Millisecond})

		compare := func(nodes checkedCluster) (r checkReport, err error) {
			writing, stop := context.WithCancel(ctx)
			var writers sync.WaitGroup
			defer writers.Wait()
			defer stop()
			for writer := range 3 {
				writers.Go(func() {
					for round := 0; writing.Err() == nil; round++ {
						var pairs []kv.Pair
						for i := range 20 {
							pairs = append(pairs, kv.Pair{Key: fmt.Sprint(writer, "-", i), Value: fmt.Append(nil, round)})
						}
						c.Must(b.SetMany(ctx, pairs))
						time.Sleep(10 * time.Millisecond)
					}
				})
			}
			time.Sleep(time.Second)
			p, _, _ := newProgram("")
			err = r.compare(ctx, p.cli, nodes)
			return r, err
		}
		if r, err := compare(c.Admin); len(r.Equal) != 3 || err != nil {
			c.Fatalf("got %+v, %v, want three equal shards", r, err)
		}
		if r, err := compare(missingIndexes{c.Admin}); !slices.Equal(r.Busy, []sharding.Shard{1, 2}) || len(r.Equal) != 1 || err != nil {
			c.Fatalf("missed indexes: got %+v, %v, want only the idle meta group compared", r, err)
		}

		n := c.Node("n3")
		n.Stop()
		changeStoredValue(t, n, "a rare value")
		n.Start()
		c.AwaitHealthy()
		if r, err := compare(c.Admin); len(r.Equal) != 2 || !errors.Is(err, errDiffer) {
			c.Fatalf("got %+v, %v, want one shard that differs", r, err)
		}
	})
}

// idleShards has six nodes, with the odd shards on three of them and the even ones on the others. A hash takes
// an hour less a minute, and shard 5 splits off during the first.
type idleShards struct {
	checkedCluster
	began time.Time
	stuck sharding.Shard // its replica on n1 never catches up

	mu      sync.Mutex // guards hashing
	hashing map[sharding.NodeID]bool
}

const hashTime = hashTimeout - time.Minute

func (c *idleShards) Nodes(context.Context) (*sharding.Map, error) {
	halves := [][]sharding.NodeID{{"n4", "n5", "n6"}, {"n1", "n2", "n3"}}
	m := &sharding.Map{Meta: sharding.Group{Replicas: halves[0]}}
	for shard := sharding.Shard(1); shard < 5 || shard == 5 && time.Since(c.began) > 0; shard++ {
		m.Groups = append(m.Groups, sharding.Group{Shard: shard, Replicas: halves[shard%2]})
	}
	return m, nil
}

func (c *idleShards) index(node sharding.NodeID, shard sharding.Shard) uint64 {
	if node == "n1" && shard == c.stuck {
		return 6
	}
	return 7
}

func (c *idleShards) Hash(ctx context.Context, node sharding.NodeID, shard sharding.Shard) (index, term, hash, rows uint64, err error) {
	mark := func(hashing bool) (before bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		before, c.hashing[node] = c.hashing[node], hashing
		return before
	}
	if mark(true) {
		return 0, 0, 0, 0, errors.New("two hashes at once")
	}
	defer mark(false)
	select {
	case <-time.After(hashTime):
	case <-ctx.Done():
	}
	return c.index(node, shard), 1, 1, 1, ctx.Err()
}

func (c *idleShards) HashAt(ctx context.Context, node sharding.NodeID, q wire.HashAtRequest) (a wire.HashAtAnswer, err error) {
	a.Index = c.index(node, q.Shard)
	a.Missed = a.Index != q.Index
	if a.Missed {
		time.Sleep(q.Timeout)
		return a, nil
	}
	a.Index, a.Term, a.Hash, a.Rows, err = c.Hash(ctx, node, q.Shard)
	return a, err
}

func TestShardsAreComparedConcurrently(t *testing.T) {
	for _, c := range []struct {
		stuck       sharding.Shard
		equal, busy []sharding.Shard
		hashes      time.Duration // one after another
	}{
		{equal: []sharding.Shard{0, 1, 2, 3, 4, 5}, hashes: 3},
		{stuck: 3, equal: []sharding.Shard{0, 1, 2, 4, 5}, busy: []sharding.Shard{3}, hashes: 2 + checkTries},
	} {
		synctest.Test(t, func(t *testing.T) {
			nodes := &idleShards{began: time.Now(), stuck: c.stuck, hashing: make(map[sharding.NodeID]bool)}
			p, _, _ := newProgram("")
			var r checkReport
			testkit.Must(t, r.compare(t.Context(), p.cli, nodes))
			if !slices.Equal(r.Equal, c.equal) || !slices.Equal(r.Busy, c.busy) {
				t.Errorf("got %v equal and %v not compared, want %v and %v", r.Equal, r.Busy, c.equal, c.busy)
			}
			if got := time.Since(nodes.began) / hashTime; got != c.hashes {
				t.Errorf("took as long as %d hashes, want %d", got, c.hashes)
			}
		})
	}
}

func TestAnInterruptedComparisonHasNoResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), hashTime*3/2)
		defer cancel()
		p, _, _ := newProgram("")
		var r checkReport
		err := r.compare(ctx, p.cli, &idleShards{began: time.Now(), hashing: make(map[sharding.NodeID]bool)})
		if !errors.Is(err, context.DeadlineExceeded) || !slices.Equal(r.Equal, []sharding.Shard{0, 1}) || r.Busy != nil {
			t.Errorf("got %+v, %v, want only the first two shards, and an error", r, err)
		}
	})
}
