package replica

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	// simLatency is the latency of Raft's messages in tests that interrupt an exchange of them.
	simLatency = 2 * time.Millisecond
	// lockTTL is longer than any simulation, so that the expiry of each lock can be read.
	lockTTL = 24 * time.Hour
)

// TestSimFailovers disconnects leaders of mostly idle shards at bad moments: after an outage, during a move, after
// a move that a follower has missed, and after the faults of TestSimSplits. It checks that a majority of the voters
// always elects a leader, and that no shard's time runs faster than real time since any acknowledged write.
func TestSimFailovers(t *testing.T) {
	testkit.SkipIfShort(t)
	simulate(t, 1, func(x *splitSim) {
		x.calm.Store(true)
		x.c.latency.Store(int64(simLatency))
		f := &failoverSim{splitSim: x, locks: &locks{c: x.c}}
		x.meta.fill("locks")
		defer every(50*time.Millisecond, x.control)()
		defer every(50*time.Millisecond, f.locks.check)()
		f.metaForgetsAMove()
		setups := []func(sharding.Shard){f.outage, f.missedMove, f.interruptedMove, f.otherFaults}
		for _, i := range x.rng.Perm(2 * len(setups)) {
			s := sharding.Shard(1 + x.rng.IntN(len(x.c.m.Load().Groups)))
			setups[i%len(setups)](s)
			f.failOver(s)
			f.await(f.isSettled, nil)
		}
		f.locks.mu.Lock()
		defer f.locks.mu.Unlock()
		if len(f.locks.taken) == 0 {
			x.c.t.Error("no lock was taken: the test shows nothing")
		}
	})
}

// failoverSim is one seed of TestSimFailovers.
type failoverSim struct {
	*splitSim
	locks *locks
}

// isSettled reports whether the controller has nothing to do, and all replicas vote.
func (f *failoverSim) isSettled() bool {
	m := f.c.m.Load()
	for _, g := range m.Groups {
		for _, id := range g.Replicas {
			if r := f.c.node(id).set.Get(g.Shard); r == nil || r.condition().newcomer {
				return false
			}
		}
	}
	return f.settled.Load() == m.Epoch
}

// await keeps all nodes running, except one if absent is not nil, until done returns true.
func (f *failoverSim) await(done func() bool, absent *simNode) {
	f.c.t.Helper()
	f.c.eventually(func() string {
		for _, n := range f.c.all() {
			if n != absent {
				f.c.revive(n)
			}
		}
		if done() {
			return ""
		}
		time.Sleep(100 * time.Millisecond)
		return fmt.Sprint("the controller's work: ", *f.todo.Load())
	})
}

// replicas returns the nodes of a shard in random order.
func (f *failoverSim) replicas(s sharding.Shard) (nodes []*simNode) {
	ids := f.c.m.Load().Group(s).Replicas
	for _, i := range f.rng.Perm(len(ids)) {
		nodes = append(nodes, f.c.node(ids[i]))
	}
	return nodes
}

// outage disconnects a majority for a while. One node returns, and the next leader takes a lock at once.
func (f *failoverSim) outage(s sharding.Shard) {
	nodes := f.replicas(s)
	f.note("an outage", s)
	f.c.connect(nodes[0], false)
	f.c.connect(nodes[1], false)
	time.Sleep(time.Duration(2+f.rng.IntN(4)) * time.Second)
	f.c.connect(nodes[1], true)
	f.locks.take(f.c.elected(s))
}

// missedMove moves a shard while one of its voters is disconnected, from a random step on.
func (f *failoverSim) missedMove(s sharding.Shard) {
	nodes := f.replicas(s)
	steps := []raft.ConfigurationChangeCommand{raft.AddNonvoter, raft.AddVoter, raft.RemoveServer}
	f.note("a voter misses a move", nodes[0].self.ID)
	f.moveUntil(s, nodes[1], steps[f.rng.IntN(len(steps))], func(*simNode) { f.c.connect(nodes[0], false) })
	f.await(func() bool { return !f.c.m.Load().Group(s).Moving() }, nodes[0])
}

// metaForgetsAMove moves the meta group without one voter. Then the new voter loses the map in a crash, and the
// third one is disconnected. The two others must elect a leader before either of them gets a newer map.
func (f *failoverSim) metaForgetsAMove() {
	before, added := f.c.m.Load(), f.c.spare(sharding.Meta)
	f.missedMove(sharding.Meta)
	for _, n := range f.replicas(sharding.Meta) {
		f.c.connect(n, n == added || !f.c.connected(n))
	}
	f.note("a new voter loses its map", added.self.ID)
	added.seen.Store(before)
	f.c.crash(added)
	f.c.leader(sharding.Meta)
	f.await(f.isSettled, nil)
}

// interruptedMove removes a voter while the leader reaches only that voter.
func (f *failoverSim) interruptedMove(s sharding.Shard) {
	removed := f.replicas(s)[0]
	f.note("a move is interrupted", removed.self.ID)
	f.moveUntil(s, removed, raft.RemoveServer, func(leader *simNode) {
		for _, n := range f.c.all() {
			f.c.connect(n, n == leader || n == removed)
		}
	})
	time.Sleep(10 * simLatency)
}

// moveUntil begins to move a shard away from a node. It calls disrupt right before a step, and returns then.
func (f *failoverSim) moveUntil(s sharding.Shard, from *simNode, step raft.ConfigurationChangeCommand, disrupt func(leader *simNode)) {
	reached := make(chan struct{})
	changing := func(leader *simNode, c Change) {
		if c.Op != step {
			return
		}
		f.meta.changing.Store(nil)
		disrupt(leader)
		close(reached)
	}
	f.meta.changing.Store(&changing)
	f.meta.move(s, from)
	select {
	case <-reached:
	case <-time.After(simWaitLimit):
		f.c.t.Fatalf("the move does not reach %s: %v\n%s", step, *f.todo.Load(), f.c.describe())
	}
}

// otherFaults may begin a split, and then injects faults of TestSimSplits.
func (f *failoverSim) otherFaults(s sharding.Shard) {
	if f.rng.IntN(2) == 0 {
		f.reserve(f.c.m.Load())
	}
	for range 1 + f.rng.IntN(3) {
		f.fault()
		time.Sleep(time.Duration(f.rng.Int64N(int64(time.Second))))
	}
	f.await(func() bool { return f.settled.Load() >= f.replaced }, nil)
	f.locks.take(f.c.elected(s))
}

// failOver disconnects the leader of a shard and revives all other nodes. If they include a majority of the
// leader's voters, they must elect another leader.
func (f *failoverSim) failOver(s sharding.Shard) {
	old := f.c.elected(s)
	absent, voters := f.c.node(datadir.NodeOf(old.self)), old.Voters()
	f.c.connect(absent, false)
	f.await(func() bool { return true }, absent)
	voting := 0
	for _, id := range voters {
		if p, err := f.c.node(datadir.NodeOf(id)).Progress(f.c.t.Context(), id, s); id != old.self && err == nil && !p.Newcomer {
			voting++
		}
	}
	if voting <= len(voters)/2 {
		f.note("a leader fails and leaves no majority", old.self)
		return
	}
	f.note("a leader fails", old.self)
	f.locks.take(f.c.leader(s))
}

// elected waits until a connected replica wins an election. Unlike leader, it does not wait for the first entry.
func (c *simCluster) elected(s sharding.Shard) *Replica {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < simWaitLimit; time.Sleep(simLatency) {
		for _, n := range c.all() {
			if r := n.set.Get(s); r != nil && r.Leads() && !n.down.Load() && c.connected(n) {
				return r
			}
		}
	}
	c.t.Fatalf("shard %d has no leader\n%s", s, c.describe())
	return nil
}

// locks is a client that writes keys with a TTL, and checks that none of them can expire early.
type locks struct {
	c *simCluster

	mu    sync.Mutex
	taken []takenLock
}

// takenLock is an acknowledged write of a key with lockTTL.
type takenLock struct {
	key    string
	shard  sharding.Shard
	asked  time.Time
	expiry uint64 // in shard time
}

// take writes a new key through a leader. The write may fail.
func (l *locks) take(r *Replica) {
	k := takenLock{shard: r.shard, asked: time.Now()}
	for i := 0; k.key == "" || l.c.m.Load().ShardOfKey(1, k.key) != r.shard; i++ {
		k.key = fmt.Sprint("lock ", k.asked.UnixNano(), " ", i)
	}
	ctx, cancel := context.WithTimeout(l.c.t.Context(), time.Second)
	defer cancel()
	wait, err := r.Propose(ctx, [][]byte{kv.AppendSetFor(nil, kv.Origin{}, 1, lockTTL, []kv.Pair{{Key: k.key, Value: []byte("held")}})})
	testkit.Must(l.c.t, err)
	if results := wait(ctx); len(results) == 0 || results[0].Outcome != kv.OutcomeApplied {
		return
	}
	if r.data.Get(1, []string{k.key}, func(_ int, p fsm.Pair) error { k.expiry = p.End; return nil }) != nil {
		return // a split has just moved the key
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken = append(l.taken, k)
}

// check fails if a replica has used up more of a lock's TTL than has passed since the lock was requested. Sessions
// age by the same time.
func (l *locks) check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken = slices.DeleteFunc(l.taken, func(k takenLock) bool { // reports each lock once
		s := max(k.shard, l.c.m.Load().ShardOfKey(1, k.key)) // a child has a higher number than its parent
		for _, n := range l.c.all() {
			r := n.set.Get(s)
			if r == nil {
				continue
			}
			left := time.Duration(k.expiry-r.machine.Time()) * time.Millisecond
			if early := lockTTL - time.Since(k.asked) - left; early > 0 {
				l.c.t.Errorf("%q expires %v early in shard %d on %s", k.key, early, s, n.self.ID)
				return true
			}
		}
		return false
	})
}
