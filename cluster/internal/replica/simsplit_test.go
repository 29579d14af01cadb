package replica_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/sharding"
)

// TestSimSplits splits shards three times on four nodes while clients write. Meanwhile nodes lose power, also at
// each step of a split, fall behind, learn of maps late and are replaced; shards move, truncate
// their logs and change their leaders; and buckets are deleted. Sometimes a node stays away until
// the others have completed a split and written to all shards.
func TestSimSplits(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	simulate(t, 2, func(x *splitSim) {
		x.c.balancing.Store(true)
		var buckets []uint64 // the first one also has the counters
		for i := range 3 {
			buckets = append(buckets, x.c.fill(fmt.Sprint("b", i)))
		}
		x.c.underWrites(x.run)
		for i, id := range buckets {
			x.c.checkBucket(fmt.Sprint("b", i), id)
		}
	})
}

// simulate runs some seeds of a simulation on four nodes.
func simulate(t *testing.T, seeds int, run func(x *splitSim)) {
	t.Helper()
	sim.Run(t, seeds, nil, func(t *testing.T, s *sim.Seed) {
		inSimWith(t, nodesim.Config{Nodes: 4}, func(_ *testing.T, c *probedCluster) {
			x := &splitSim{c: c, rng: s.Source("faults")}
			c.reached = x.reached
			run(x)
		})
	})
}

// splitSim is one seed of a simulation.
type splitSim struct {
	c    *probedCluster
	calm atomic.Bool // there are no more faults

	// Only the test's goroutine uses these fields.
	rng      *rand.Rand
	replaced bool // a node has lost its disk since the controller was last seen idle
}

// replacing reports whether a lost disk may not be replaced yet. A cluster survives the loss of one at a time.
func (x *splitSim) replacing() bool {
	x.replaced = x.replaced && x.c.todo() != ""
	return x.replaced
}

func (x *splitSim) note(event string, detail any) {
	if x.c.newestMap().Splitting() != nil {
		event += " during a split"
	}
	x.c.sim.Notef("%s: %v", event, detail)
}

// reached sometimes stops a node at a step of a split, or disconnects one. Before a split, the others may then truncate
// entries that this node lacks.
func (x *splitSim) reached(n *probedNode, step string) {
	if step == "cluster.birth.replayed" {
		x.note("a log is replayed", n.id)
	}
	switch chance := rand.IntN(16); {
	case x.calm.Load():
	case chance == 0:
		x.note("a node stops at "+step, n.id)
		n.kill()
	case chance == 1 || chance < 6 && step == "cluster.split.ready":
		nodes := x.c.all()
		late := nodes[rand.IntN(len(nodes))]
		x.note("a node is disconnected at "+step, late.id)
		x.c.connect(late, false)
		if step == "cluster.split.ready" && rand.IntN(2) == 0 {
			time.Sleep(2 * replica.CommitTimeout) // clients write meanwhile
			x.truncate(nodes[rand.IntN(len(nodes)):])
		}
	}
}

// truncate makes some nodes forget as much of their logs as they may.
func (x *splitSim) truncate(nodes []*probedNode) {
	x.note("logs are truncated", fmt.Sprintf("%d nodes, %s first", len(nodes), nodes[0].id))
	for _, n := range nodes {
		for _, r := range n.set.All() {
			_ = r.Truncate(x.c.t.Context(), 0) // it may be busy with another one
		}
	}
}

// run splits shards under faults, and then waits until all that has begun is done.
func (x *splitSim) run() {
	until := func(faults int, done func(m *sharding.Map) bool) {
		for began := time.Now(); faults > 0 || !done(x.c.newestMap()); faults-- {
			if faults > 0 {
				x.fault()
			}
			time.Sleep(time.Duration(x.rng.Int64N(int64(time.Second) >> x.rng.IntN(5))))
			x.heal(faults <= 0)
			if time.Since(began) > 2*time.Minute {
				x.c.t.Fatalf("not done after two minutes: %v\n%s", x.c.todo(), x.c.describe())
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
	until(0, func(*sharding.Map) bool { return x.c.todo() == "" })
}

// loseNode disconnects one of the nodes that can be reached while a shard splits, and revives all others. They are a
// majority of each shard, so they must complete the split and commit entries without it.
func (x *splitSim) loseNode() {
	c := x.c
	time.Sleep(time.Duration(x.rng.Int64N(int64(2 * time.Second))))
	if x.replacing() {
		return
	}
	if x.rng.IntN(2) == 0 {
		x.truncate(c.all())
	}
	nodes := c.all()
	x.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	lost := nodes[max(0, slices.IndexFunc(nodes, func(n *probedNode) bool { return c.connected(n.id) }))]
	x.note("a node stays away", lost.id)
	x.calm.Store(true)
	defer x.calm.Store(false)
	c.connect(lost, false)
	c.without(lost, func() string {
		m := c.newestMap()
		for _, g := range m.Groups {
			if c.leaderNow(g.Shard) == nil {
				return fmt.Sprintf("shard %d has no leader among the running nodes", g.Shard)
			}
		}
		if m.Splitting() != nil {
			return "the running nodes have not completed the split"
		}
		return ""
	})
}

// reserve begins to split any shard, and reports whether it could.
func (x *splitSim) reserve(m *sharding.Map) bool {
	g := &m.Groups[x.rng.IntN(len(m.Groups))]
	return x.c.decide(catalogue.AppendReserve(nil, m.Epoch, g.Shard, g.Range.Middle()))
}

// fault does something to some nodes, to a shard or to a bucket.
func (x *splitSim) fault() {
	c, nodes := x.c, x.c.all()
	x.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	some, n := nodes[:1+x.rng.IntN(len(nodes))], nodes[0]
	which := fmt.Sprintf("%d nodes, %s first", len(some), n.id)
	switch x.rng.IntN(8) {
	case 0, 1:
		x.note("power fails", which)
		c.crash(some...)
	case 2:
		x.note("a node is disconnected", n.id)
		c.connect(n, false)
	case 3:
		x.truncate(some)
	case 4:
		x.note("a node hands over", n.id)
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
		if name := fmt.Sprint("b", 1+x.rng.IntN(2)); x.c.decide(catalogue.AppendDeleteBucket(nil, name, 0)) {
			x.note("a bucket is deleted", name)
		}
	}
}

// move begins to move any shard to the node that does not have it, if the map allows that.
func (x *splitSim) move() {
	m := x.c.newestMap()
	g := &m.Groups[x.rng.IntN(len(m.Groups))]
	spare := slices.IndexFunc(m.Nodes, func(n sharding.Node) bool { return !g.Holds(n.ID) })
	if spare < 0 || x.replacing() {
		return
	}
	mv := sharding.Move{Shard: g.Shard, Adding: m.Nodes[spare].ID, Removing: g.Replicas[x.rng.IntN(len(g.Replicas))]}
	if x.c.decide(catalogue.AppendMove(nil, m.Epoch, mv)) {
		x.note("a shard moves", mv)
	}
}

// replace gives a node an empty disk, if the other nodes' replicas are complete.
func (x *splitSim) replace(lost *probedNode) {
	m := x.c.newestMap()
	atRisk := func(g sharding.Group) bool { return g.Moving() || !x.survives(&g, lost) }
	if x.replacing() || atRisk(m.Meta) || slices.ContainsFunc(m.Groups, atRisk) {
		return
	}
	x.note("a node is replaced", lost.id)
	x.replaced = true
	x.c.replace(lost)
}

// survives reports whether all replicas of a group vote, apart from one node's.
func (x *splitSim) survives(g *sharding.Group, lost *probedNode) bool {
	return !slices.ContainsFunc(g.Replicas, func(id sharding.NodeID) bool {
		r := x.c.node(id).set.Get(g.Shard)
		return id != lost.id && (r == nil || r.MustCatchUp())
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
