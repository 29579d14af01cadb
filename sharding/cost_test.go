package sharding_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/manykv/manykv/sharding"
)

var allSizes = flag.Bool("all-sizes", false, "measure the cost of changes in clusters of 4 to 48 nodes")

// smallCluster is the size above which fewer cases are measured, because each takes seconds.
const smallCluster = 16

// held returns the slots on each node, including those that are arriving.
func (c *simCluster) held() map[sharding.NodeID]int {
	held := make(map[sharding.NodeID]int)
	for _, g := range c.m.Groups {
		for _, id := range g.Nodes() {
			held[id] += g.Range.Slots()
		}
	}
	return held
}

// fork returns an independent copy of the cluster that has not moved anything yet.
func (c *simCluster) fork() *simCluster {
	fork := *c
	fork.now.Zones = maps.Clone(c.now.Zones)
	fork.random = rand.New(rand.NewPCG(c.random.Uint64(), 0))
	fork.moved = 0
	return &fork
}

// peakOf makes a change, and returns the highest ratio of a node's peak to the larger of its sizes before and
// after. It skips nodes that exceed this size by no more than one of the replicas that they have received.
func (c *simCluster) peakOf(change func()) float64 {
	before, peak, widest := c.held(), c.held(), make(map[sharding.NodeID]int)
	c.onCopy = func(g *sharding.Group) {
		peak[g.Adding] = max(peak[g.Adding], c.held()[g.Adding])
		widest[g.Adding] = max(widest[g.Adding], g.Range.Slots())
	}
	change()
	c.onCopy = nil
	ratio := 1.0
	for id, after := range c.held() {
		const rounding = 8 // shards of the same weight differ by a slot
		if size := max(before[id], after); peak[id] > size+widest[id]+rounding {
			ratio = max(ratio, float64(peak[id])/float64(size))
		}
	}
	return ratio
}

// splitAll halves every shard, and makes the moves that each split causes.
func (c *simCluster) splitAll() {
	for s := range sharding.Shard(len(c.m.Groups)) {
		c.endGathering()
		c.split(s + 1)
		c.finishMoves()
	}
}

// costs has the results of each measure.
type costs map[string][]float64

// note records a result. A limit of 0 means none.
func (all costs) note(c *simCluster, measure string, got, limit float64) {
	c.t.Helper()
	all[measure] = append(all[measure], got)
	if limit > 0 && got > limit*1.005 { // shards of the same weight differ by a slot
		c.t.Errorf("%s: got %.3f, want at most %.2f", measure, got, limit)
	}
}

func (all costs) notePeak(c *simCluster, name string, change func()) {
	c.t.Helper()
	all.note(c, "peak: "+name, c.peakOf(change), 1.25)
	if len(c.now.Lost) == 0 {
		c.checkSettled()
	}
}

func (all costs) measureNode(base *simCluster, id sharding.NodeID) {
	size := float64(base.held()[id]) / sharding.Slots
	c := base.fork()
	all.notePeak(c, "remove", func() { c.remove(id, "") })
	all.note(c, "copied/minimum: remove", c.moved/size, 0)

	c = base.fork()
	all.notePeak(c, "replace", func() { c.replace(id) })
	all.note(c, "copied/minimum: replace", c.moved/size, 1)

	c = base.fork()
	all.notePeak(c, "heal", func() { c.lose(id) })
	rebuilt := size - float64(c.held()[id])/sharding.Slots
	all.notePeak(c, "return", c.regain)
	if rebuilt > 0 {
		all.note(c, "copied/minimum: heal and return", c.moved/(2*rebuilt), 1.25)
	}
}

func (all costs) measure(base *simCluster) {
	tries := 3
	if len(base.m.Nodes) > smallCluster {
		tries = 1
	}
	for _, i := range base.random.Perm(len(base.m.Nodes))[:tries] {
		all.measureNode(base, base.m.Nodes[i].ID)
	}
	for _, nodes := range []int{1, 3} {
		c := base.fork()
		all.notePeak(c, "add", func() { c.add(nodes) })
		all.note(c, "copied/minimum: add", c.moved*float64(len(c.m.Nodes))/float64(3*nodes), 0)
	}
}

func (all costs) measureReplicas(c *simCluster) {
	for _, replicas := range []int{5, 3, 1, 3} {
		name := fmt.Sprintf("%d to %d replicas", c.m.Replicas, replicas)
		c.moved = 0
		c.setReplicas(replicas)
		all.notePeak(c, name, c.finishMoves)
		all.note(c, "copies of all keys: "+name, c.moved, 0)
	}
}

// Uneven zones leave few nodes that can take a given replica.
func TestRemovalsOverfillNoNode(t *testing.T) {
	for _, cluster := range []struct {
		nodes, replicas int
		layout          string
	}{
		{6, 3, "ab"}, // too few nodes remain for copysets
		{8, 4, "abc"},
		{9, 3, "ab"},
		{9, 3, "abcde"},
	} {
		t.Run(fmt.Sprint(cluster), func(t *testing.T) {
			for seed := range uint64(3) {
				base := foundSim(t, seed, cluster.nodes, cluster.replicas, cluster.layout, true)
				for _, n := range base.m.Nodes {
					c := base.fork()
					make(costs).notePeak(c, "remove", func() { c.remove(n.ID, "") })
				}
			}
		})
	}
}

// With -v, this prints the table in docs/decisions/0055-copysets.md.
func TestCostOfChanges(t *testing.T) {
	all := make(costs)
	for nodes := 4; nodes <= 48; nodes++ {
		if !*allSizes && !slices.Contains([]int{6, 7, 10}, nodes) {
			continue
		}
		for i, layout := range []string{"", "abc", "abcd"} {
			for j, founders := range []int{nodes, 3} {
				if (nodes > smallCluster || !*allSizes) && (nodes+i+j)%2 == 0 {
					continue
				}
				t.Run(fmt.Sprintf("nodes=%d,zones=%d,founders=%d", nodes, len(layout), founders), func(t *testing.T) {
					c := foundSim(t, uint64(nodes), founders, 3, layout, nodes >= 6)
					for len(c.m.Nodes) < nodes {
						c.add(min(3, nodes-len(c.m.Nodes)))
					}
					all.measure(c)
					all.measureReplicas(c.fork())
					split := c.fork()
					all.notePeak(split, "split", split.splitAll)
					all.note(split, "share moved: split", split.moved/3, 0.05)
					all.note(split, "pairs after/before: split", float64(split.pairs())/float64(c.pairs()), 0)
					all.measure(split)
				})
			}
		}
	}
	for _, measure := range slices.Sorted(maps.Keys(all)) {
		results, sum := all[measure], 0.0
		for _, r := range results {
			sum += r
		}
		t.Logf("%-40s worst %.3f, mean %.3f of %d", measure, slices.Max(results), sum/float64(len(results)), len(results))
	}
}
