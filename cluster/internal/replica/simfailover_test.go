package replica_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/testkit"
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
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	simulate(t, 1, func(x *splitSim) {
		x.calm.Store(true)
		x.c.delay(simLatency)
		f := &failoverSim{splitSim: x, locks: &locks{c: x.c}}
		go func() {
			for range time.Tick(50 * time.Millisecond) {
				f.locks.check()
			}
		}()
		f.metaForgetsAMove()
		setups := []func(sharding.Shard){f.outage, f.missedMove, f.interruptedMove, f.otherFaults}
		for _, i := range x.rng.Perm(2 * len(setups)) {
			s := sharding.Shard(1 + x.rng.IntN(len(x.c.newestMap().Groups)))
			setups[i%len(setups)](s)
			f.failOver(s)
			f.c.without(nil, f.unsettled)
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

// unsettled returns "" if the controller has nothing to do, and all replicas vote.
func (f *failoverSim) unsettled() string {
	m := f.c.newestMap()
	for _, g := range m.Groups {
		for _, id := range g.Replicas {
			if r := f.c.node(id).set.Get(g.Shard); r == nil || r.MustCatchUp() {
				return fmt.Sprintf("%s does not vote in shard %d", id, g.Shard)
			}
		}
	}
	return f.c.todo()
}

// replicas returns the nodes of a shard in random order.
func (f *failoverSim) replicas(s sharding.Shard) (nodes []*probedNode) {
	ids := f.c.newestMap().Group(s).Replicas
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
	f.note("a voter misses a move", nodes[0].id)
	f.moveUntil(s, nodes[1], steps[f.rng.IntN(len(steps))], func(*probedNode) { f.c.connect(nodes[0], false) })
	f.c.finishMoves(nodes[0])
}

// metaForgetsAMove moves the meta group without one voter. Then the new voter loses the map in a power cut, and the
// third one is disconnected. The two others must elect a leader before either of them gets a newer map.
func (f *failoverSim) metaForgetsAMove() {
	added := f.c.spare(sharding.Meta)
	f.missedMove(sharding.Meta)
	for _, n := range f.replicas(sharding.Meta) {
		f.c.connect(n, n == added || !f.c.connected(n.id))
	}
	f.note("a new voter loses its map", added.id)
	added.kill()
	time.Sleep(time.Millisecond) // as in crash
	// A power cut can undo the last changes to this record.
	if err := os.Remove(filepath.Join(added.host.Disk.Dir(), "applied")); err != nil {
		f.c.t.Error(err)
	}
	f.c.crash(added)
	if m := f.c.node(added.id).peers.Map(); m != nil && m.Meta.Holds(added.id) {
		f.c.t.Error("the new voter has kept its map: the test shows nothing")
	}
	f.c.leader(sharding.Meta)
	f.c.without(nil, f.unsettled)
}

// interruptedMove removes a voter while the leader reaches only that voter.
func (f *failoverSim) interruptedMove(s sharding.Shard) {
	removed := f.replicas(s)[0]
	f.note("a move is interrupted", removed.id)
	f.moveUntil(s, removed, raft.RemoveServer, func(leader *probedNode) {
		for _, n := range f.c.all() {
			f.c.connect(n, n == leader || n == removed)
		}
	})
	time.Sleep(10 * simLatency)
}

// moveUntil begins to move a shard away from a node. It calls disrupt before the leader sends the entry
// of a step, and returns then.
func (f *failoverSim) moveUntil(s sharding.Shard, from *probedNode, step raft.ConfigurationChangeCommand, disrupt func(leader *probedNode)) {
	reached := make(chan struct{})
	disruptOnce := new(sync.Once)
	sending := func(n *probedNode) {
		if r := n.set.Get(s); r != nil && r.Leads() && hasTaken(r, step, from) {
			disruptOnce.Do(func() {
				disrupt(n)
				close(reached)
			})
		}
	}
	f.c.sending.Store(&sending)
	defer f.c.sending.Store(nil)
	f.c.move(s, from)
	select {
	case <-reached:
	case <-time.After(simWaitLimit):
		f.c.t.Fatalf("the move does not reach %s: %v\n%s", step, f.c.todo(), f.c.describe())
	}
}

// hasTaken reports whether a leader's log has a step of a move.
func hasTaken(r *replica.Replica, step raft.ConfigurationChangeCommand, from *probedNode) bool {
	switch step {
	case raft.AddNonvoter:
		return len(r.Servers()) == 4
	case raft.AddVoter:
		return len(r.Voters()) == 4
	default:
		return !slices.Contains(r.Voters(), from.server())
	}
}

// otherFaults may begin a split, and then injects faults of TestSimSplits.
func (f *failoverSim) otherFaults(s sharding.Shard) {
	if f.rng.IntN(2) == 0 {
		f.reserve(f.c.newestMap())
	}
	for range 1 + f.rng.IntN(3) {
		f.fault()
		time.Sleep(time.Duration(f.rng.Int64N(int64(time.Second))))
	}
	f.c.without(nil, func() string {
		if f.replacing() {
			return f.c.todo()
		}
		return ""
	})
	f.locks.take(f.c.elected(s))
}

// failOver disconnects the leader of a shard and revives all other nodes. If they include a majority of the
// leader's voters, they must elect another leader.
func (f *failoverSim) failOver(s sharding.Shard) {
	old := f.c.elected(s)
	absent, voters := f.c.node(datadir.NodeOf(old.Server())), old.Voters()
	f.c.connect(absent, false)
	f.c.without(absent, func() string { return "" })
	voting := 0
	for _, id := range voters {
		if r := f.c.node(datadir.NodeOf(id)).set.Get(s); id != old.Server() && r != nil && r.Server() == id && r.Can().Vote {
			voting++
		}
	}
	if voting <= len(voters)/2 {
		f.note("a leader fails and leaves no majority", old.Server())
		return
	}
	f.note("a leader fails", old.Server())
	f.locks.take(f.c.leader(s))
}

// elected waits until a connected replica wins an election. Unlike leader, it does not wait for the first entry.
func (c *probedCluster) elected(s sharding.Shard) *replica.Replica {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < simWaitLimit; time.Sleep(simLatency) {
		for _, n := range c.all() {
			if r := n.set.Get(s); r != nil && r.Leads() && !n.down.Load() && c.connected(n.id) {
				return r
			}
		}
	}
	c.t.Fatalf("shard %d has no leader\n%s", s, c.describe())
	return nil
}
