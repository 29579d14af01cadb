package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/sharding"
)

// TestSimSplits splits shards three times on four nodes while clients write. Meanwhile nodes lose power, also at
// each step of a split, fall behind, learn of maps late and are replaced; shards move, truncate
// their logs and change their leaders; and buckets are deleted. Sometimes a node stays away until
// the others have completed a split and written to all shards. With -v it prints how often each of
// these happened.
func TestSimSplits(t *testing.T) {
	testkit.SkipIfShort(t)
	simulate(t, 2, func(x *splitSim) {
		x.c.pace = 150 * time.Millisecond
		var buckets []uint64 // the first one also has the counters
		for i := range 3 {
			buckets = append(buckets, x.meta.fill(fmt.Sprint("b", i)))
		}
		x.c.underWrites(x.run)
		for i, id := range buckets {
			x.meta.checkBucket(fmt.Sprint("b", i), id)
		}
	})
}

// simulate runs some seeds of a simulation on four nodes, and logs how often each event happened.
func simulate(t *testing.T, seeds int, run func(x *splitSim)) {
	t.Helper()
	events := &tally{counts: make(map[string]int)}
	sim.Run(t, seeds, nil, func(t *testing.T, s *sim.Seed) {
		synctest.Test(t, func(t *testing.T) {
			s.Begin()
			c := newSimCluster(t, 4)
			defer c.stop()
			c.leader(parentShard)
			meta, done := newSimMeta(c, s.Note)
			defer done()
			x := &splitSim{c: c, s: s, meta: meta, rng: s.Source("faults"), events: events}
			x.todo.Store(new(error))
			c.reached = x.reached
			run(x)
		})
	})
	for _, event := range slices.Sorted(maps.Keys(events.counts)) {
		t.Logf("%7d × %s", events.counts[event], event)
	}
}

// tally counts the events of all seeds.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

// splitSim is one seed of a simulation.
type splitSim struct {
	c      *simCluster
	s      *sim.Seed
	meta   *simMeta
	rng    *rand.Rand // only for the test's goroutine
	events *tally

	todo    atomic.Pointer[error] // what the controller has yet to do
	calm    atomic.Bool           // there are no more faults
	settled atomic.Uint64         // the newest epoch in which the controller had nothing to do
	// replaced is the epoch in which a node was last replaced. A cluster survives the loss of one disk at a time.
	replaced uint64
}

func (x *splitSim) note(event string, detail any) {
	if x.c.m.Load().Splitting() != nil {
		event += " during a split"
	}
	x.s.Note("%s: %v", event, detail)
	x.events.mu.Lock()
	defer x.events.mu.Unlock()
	x.events.counts[event]++
}

// reached sometimes stops a node at a step of a split, or disconnects one. Before a split, the others may then truncate
// entries that this node lacks.
func (x *splitSim) reached(n *simNode, step string) {
	if step == "cluster.birth.replayed" {
		x.note("a log is replayed", n.self.ID)
	}
	switch chance := rand.IntN(16); {
	case x.calm.Load():
	case chance == 0 && n.down.CompareAndSwap(false, true):
		x.note("a node stops at "+step, n.self.ID)
		if step != "cluster.birth.decided" { // that is a goroutine of Raft's
			runtime.Goexit()
		}
	case chance == 1 || chance < 6 && step == "cluster.split.ready":
		nodes := x.c.all()
		late := nodes[rand.IntN(len(nodes))]
		x.note("a node is disconnected at "+step, late.self.ID)
		x.c.connect(late, false)
		if step == "cluster.split.ready" && rand.IntN(2) == 0 {
			time.Sleep(2 * commitTimeout) // clients write meanwhile
			x.truncate(nodes[rand.IntN(len(nodes)):])
		}
	}
}

// truncate makes some nodes forget as much of their logs as they may.
func (x *splitSim) truncate(nodes []*simNode) {
	x.note("logs are truncated", fmt.Sprintf("%d nodes, %s first", len(nodes), nodes[0].self.ID))
	for _, n := range nodes {
		for _, r := range n.set.All() {
			_ = r.Snapshot(x.c.t.Context(), 0) // it may be busy with another one
		}
	}
}

// every calls f at intervals until stop is called.
func every(interval time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(interval) {
			f()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// control takes the controller's next steps.
func (x *splitSim) control() {
	epoch, err := x.c.m.Load().Epoch, x.meta.step()
	x.todo.Store(&err)
	if err == nil {
		x.settled.Store(epoch)
	}
}

// run splits shards under faults, and then waits until all that has begun is done.
func (x *splitSim) run() {
	defer every(50*time.Millisecond, x.control)()
	until := func(faults int, done func(m *sharding.Map) bool) {
		for began := time.Now(); faults > 0 || !done(x.c.m.Load()); faults-- {
			if faults > 0 {
				x.fault()
			}
			time.Sleep(time.Duration(x.rng.Int64N(int64(time.Second) >> x.rng.IntN(5))))
			x.heal(faults <= 0)
			if time.Since(began) > 2*time.Minute {
				x.c.t.Fatalf("not done after two minutes: %v\n%s", *x.todo.Load(), x.c.describe())
			}
		}
	}
	for range 3 {
		until(0, x.reserve)
		if x.rng.IntN(2) == 0 {
			x.loseNode()
		}
		until(1+x.rng.IntN(5), func(m *sharding.Map) bool { return m.Splitting() == nil })
		until(x.rng.IntN(3), func(*sharding.Map) bool { return true })
	}
	x.calm.Store(true)
	x.heal(true)
	x.settled.Store(0)
	until(0, func(m *sharding.Map) bool {
		dropping, err := x.meta.catalog.Dropping()
		return err == nil && len(dropping) == 0 && x.settled.Load() == m.Epoch
	})
	x.heal(true)
}

// loseNode disconnects one of the nodes that can be reached while a shard splits, and revives all others. They are a
// majority of each shard, so they must complete the split and commit entries without it.
func (x *splitSim) loseNode() {
	c := x.c
	time.Sleep(time.Duration(x.rng.Int64N(int64(2 * time.Second))))
	if x.settled.Load() < x.replaced {
		return
	}
	if x.rng.IntN(2) == 0 {
		x.truncate(c.all())
	}
	nodes := c.all()
	x.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	lost := nodes[max(0, slices.IndexFunc(nodes, c.connected))]
	x.note("a node stays away", lost.self.ID)
	x.calm.Store(true)
	defer x.calm.Store(false)
	c.connect(lost, false)
	c.without(lost, func() bool { return c.m.Load().Splitting() == nil })
}

// without keeps all nodes running, except one if lost is not nil, until done returns true and each shard has a leader
// that has committed an entry.
func (c *simCluster) without(lost *simNode, done func() bool) {
	c.t.Helper()
	c.eventually(func() string {
		time.Sleep(100 * time.Millisecond)
		others := slices.DeleteFunc(c.all(), func(n *simNode) bool { return n == lost })
		for _, n := range others {
			c.revive(n)
		}
		if !done() {
			return "the running nodes are not done"
		}
		for _, g := range c.m.Load().Groups {
			if !slices.ContainsFunc(others, func(n *simNode) bool { return n.leads(g.Shard) != nil }) {
				return fmt.Sprintf("shard %d has no leader among the running nodes", g.Shard)
			}
		}
		return ""
	})
}

// reserve begins to split any shard, and reports whether it could.
func (x *splitSim) reserve(m *sharding.Map) bool {
	g := &m.Groups[x.rng.IntN(len(m.Groups))]
	return x.meta.decide(catalogue.AppendReserve(nil, m.Epoch, g.Shard, g.Range.Middle())).Err == nil
}

// apart calls f in a goroutine of its own, which may end if a node stops.
func apart(f func()) {
	var done sync.WaitGroup
	done.Go(f)
	done.Wait()
}

// fault does something to some nodes, to a shard or to a bucket.
func (x *splitSim) fault() {
	c, nodes := x.c, x.c.all()
	x.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	some, n := nodes[:1+x.rng.IntN(len(nodes))], nodes[0]
	which := fmt.Sprintf("%d nodes, %s first", len(some), n.self.ID)
	switch x.rng.IntN(8) {
	case 0, 1:
		x.note("power fails", which)
		c.crash(some...)
	case 2:
		x.note("a node is disconnected", n.self.ID)
		c.connect(n, false)
	case 3:
		x.truncate(some)
	case 4:
		x.note("a node hands over", n.self.ID)
		for _, r := range n.set.All() {
			ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
			_ = r.HandOver(ctx, "") // there may be nobody
			cancel()
		}
	case 5:
		x.move()
	case 6:
		x.replace(n)
	case 7:
		if name := fmt.Sprint("b", 1+x.rng.IntN(2)); x.meta.decide(catalogue.AppendDeleteBucket(nil, name, 0)).Err == nil {
			x.note("a bucket is deleted", name)
		}
	}
}

// move begins to move any shard to the node that does not have it, if the map allows that.
func (x *splitSim) move() {
	m := x.c.m.Load()
	g := &m.Groups[x.rng.IntN(len(m.Groups))]
	spare := slices.IndexFunc(m.Nodes, func(n sharding.Node) bool { return !g.Holds(n.ID) })
	if spare < 0 || x.settled.Load() < x.replaced {
		return
	}
	mv := sharding.Move{Shard: g.Shard, Adding: m.Nodes[spare].ID, Removing: g.Replicas[x.rng.IntN(len(g.Replicas))]}
	if x.meta.decide(catalogue.AppendMove(nil, m.Epoch, mv)).Err == nil {
		x.note("a shard moves", mv)
	}
}

// replace gives a node an empty disk, if the other nodes' replicas are complete.
func (x *splitSim) replace(lost *simNode) {
	synctest.Wait()
	m := x.c.m.Load()
	if x.settled.Load() < x.replaced || slices.ContainsFunc(m.Groups, func(g sharding.Group) bool { return g.Moving() || !x.survives(&g, lost) }) {
		return
	}
	x.note("a node is replaced", lost.self.ID)
	lost.down.Store(true)
	self := lost.self
	self.Storage += uint64(len(m.Nodes))
	testkit.Must(x.c.t, x.meta.decide(catalogue.AppendReplaceNode(nil, self.ID, self.Storage, self.Addr)).Err)
	x.replaced = x.c.m.Load().Epoch
	x.c.halt(lost)
	x.c.start(self)
}

// survives reports whether all replicas of a group vote, apart from one node's.
func (x *splitSim) survives(g *sharding.Group, lost *simNode) bool {
	return !slices.ContainsFunc(g.Replicas, func(id sharding.NodeID) bool {
		r := x.c.node(id).set.Get(g.Shard)
		return id != lost.self.ID && (r == nil || r.condition().newcomer)
	})
}

// heal revives nodes. Unless all is set, it leaves some behind.
func (x *splitSim) heal(all bool) {
	for _, n := range x.c.all() {
		if all || x.rng.IntN(2) != 0 {
			x.c.revive(n)
		}
	}
}

// revive connects a node. It restarts the node if it has stopped, and otherwise does the work of its control goroutine.
func (c *simCluster) revive(n *simNode) {
	c.connect(n, true)
	if n.down.Load() {
		c.crash(n)
		return
	}
	m := c.m.Load()
	n.seen.Store(m)
	apart(func() {
		err := errors.Join(n.set.OpenPlaced(m), n.set.RestartAiling(c.t.Context()))
		if _, dropErr := n.set.DropSurplus(c.t.Context(), m); err != nil || dropErr != nil {
			c.t.Error(errors.Join(err, dropErr))
		}
	})
}
