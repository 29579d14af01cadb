package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// counters is a client that increments keys of both halves, and repeats each call until it is answered.
type counters struct {
	c      *simCluster
	client uint64
	seq    uint64
	counts map[string]int
}

func (c *simCluster) newCounters(client uint64) *counters {
	k := &counters{c: c, client: client, counts: make(map[string]int)}
	for i := range 8 {
		k.counts[fmt.Sprint("key ", client, " ", i)] = 0
	}
	return k
}

// increment increments a key once. It returns false if nobody has answered in time.
func (k *counters) increment(key string) bool {
	time.Sleep(time.Millisecond + rand.N(k.c.pace)) // or virtual time would not advance
	k.seq++
	command := kv.AppendIncrement(nil, kv.Origin{Client: k.client, Seq: k.seq, Acked: k.seq - 1}, 1, key, 1)
	for began := time.Now(); time.Since(began) < simWaitLimit; time.Sleep(10 * time.Millisecond) {
		for shard := range len(k.c.m.Load().Groups) + 1 { // and one that the map does not have yet
			if k.c.propose(sharding.Shard(shard+1), command).Outcome == kv.OutcomeApplied {
				k.counts[key]++
				return true
			}
		}
	}
	return false
}

// propose proposes a command to the leader of a shard, if there is one.
func (c *simCluster) propose(s sharding.Shard, command []byte) wire.Result {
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
func (c *simCluster) underWrites(test func()) {
	c.t.Helper()
	var stop atomic.Bool
	var busy sync.WaitGroup
	defer busy.Wait()
	defer stop.Store(true) // if the test fails
	var clients []*counters
	for client := range uint64(4) {
		k := c.newCounters(client + 1)
		clients = append(clients, k)
		busy.Go(func() {
			for !stop.Load() {
				for key := range k.counts {
					if !k.increment(key) {
						c.t.Errorf("%q: no answer in %v", key, simWaitLimit)
						return
					}
				}
			}
		})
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
func (c *simCluster) check(clients []*counters) {
	c.t.Helper()
	m := c.m.Load()
	for s := sharding.Shard(1); m.Group(s) != nil; s++ {
		var hashes []fsm.StateHash
		c.eventually(func() string {
			hashes = nil
			for _, id := range m.Group(s).Replicas {
				n := c.node(id)
				testkit.Must(c.t, n.set.RestartAiling(c.t.Context())) // as its control goroutine does
				r := n.set.Get(s)
				if r == nil || r.raft.Load() == nil || r.condition().newcomer {
					return fmt.Sprintf("%s has no full replica of shard %d", n.self.ID, s)
				}
				if got, want := r.data.Slots(), m.Group(s).Range; got != want {
					return fmt.Sprintf("shard %d has the slots %v on %s, and %v in the map", s, got, id, want)
				}
				hash, err := r.machine.Hash(c.t.Context())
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
		for key, count := range k.counts {
			total += count
			s := m.ShardOfKey(1, key)
			err := c.leader(s).data.Get(1, []string{key}, func(_ int, p fsm.Pair) error {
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
