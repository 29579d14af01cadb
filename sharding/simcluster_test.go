package sharding_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/manykv/manykv/sharding"
)

// simCluster follows the plans of a map, with moves that end in a random order.
type simCluster struct {
	t      testing.TB
	random *rand.Rand
	m      *sharding.Map
	now    sharding.Situation
	layout string  // the zones of the nodes in the order in which they join, repeated; "" means none
	joined int     // how many nodes have ever joined
	moved  float64 // the data that has been copied, in multiples of all keys

	onCopy func(*sharding.Group) // if set, it is called when a node begins to receive a data shard
}

// foundSim founds a cluster whose nodes have random names. With an odd seed it has the default number of shards, and
// otherwise ShardsPerNode for each node, like the clusters of older releases.
func foundSim(t testing.TB, seed uint64, nodes, replicas int, layout string, copysets bool) *simCluster {
	shards := sharding.ShardsPerNode * nodes
	if seed%2 == 1 {
		shards = sharding.FirstShards(nodes, replicas)
	}
	c := &simCluster{t: t, random: rand.New(rand.NewPCG(seed, 0)), layout: layout, now: sharding.Situation{Zones: sharding.Zones{}}}
	byName := make(map[sharding.NodeID]sharding.Node)
	var names []sharding.NodeID
	for range nodes {
		n := c.newNode()
		byName[n.ID] = n
		names = append(names, n.ID)
	}
	slices.Sort(names)
	var founders []sharding.Node
	for _, id := range names {
		founders = append(founders, byName[id])
	}
	c.m = validMap(t)(sharding.Found(1, founders, shards, replicas))
	if copysets {
		c.regroup()
	}
	c.finishMoves()
	c.moved = 0
	return c
}

func (c *simCluster) newNode() sharding.Node {
	id := sharding.NodeID(fmt.Sprintf("%03x-%d", c.random.IntN(1<<12), c.joined))
	if c.layout != "" {
		c.now.Zones[id] = string(c.layout[c.joined%len(c.layout)])
	}
	c.joined++
	return sharding.Node{ID: id}
}

func (c *simCluster) regroup() { c.m = validMap(c.t)(c.m.WithCopysets()) }

func (c *simCluster) anyNode() sharding.NodeID { return c.m.Nodes[c.random.IntN(len(c.m.Nodes))].ID }

// add lets nodes join at once.
func (c *simCluster) add(nodes int) {
	for range nodes {
		c.m = validMap(c.t)(c.m.WithNode(c.newNode()))
	}
	c.finishMoves()
}

// growTo lets nodes join one by one.
func (c *simCluster) growTo(nodes int) {
	for len(c.m.Nodes) < nodes {
		c.add(1)
	}
}

func (c *simCluster) remove(id, heir sharding.NodeID) {
	c.m = validMap(c.t)(c.m.WithLeaving(id, heir))
	if heir != "" {
		c.endGathering()
	}
	c.finishMoves()
	c.m = validMap(c.t)(c.m.WithoutNode(id))
}

// replace gives a node's place to a new one in the same zone.
func (c *simCluster) replace(id sharding.NodeID) {
	heir := c.newNode()
	c.now.Zones[heir.ID] = c.now.Zones[id]
	c.m = validMap(c.t)(c.m.WithNode(heir))
	c.remove(id, heir.ID)
}

// endGathering does what the controller does when a cluster at rest begins to heal, to split, or to replace a node.
func (c *simCluster) endGathering() {
	if c.m.UsesCopysets() {
		c.m = validMap(c.t)(c.m.WithGathered())
	}
}

// lose lets other nodes rebuild a node's replicas.
func (c *simCluster) lose(id sharding.NodeID) {
	c.endGathering()
	c.now.BeforeHeal = cmp.Or(c.now.BeforeHeal, c.m)
	c.now.Lost = append(c.now.Lost, id)
	c.finishMoves()
}

// regain lets all lost nodes return.
func (c *simCluster) regain() {
	c.now.Lost = nil
	c.finishMoves()
	c.now.BeforeHeal = nil
}

func (c *simCluster) split(s sharding.Shard) {
	c.m = validMap(c.t)(c.m.WithSplit(s, c.m.Group(s).Range.Middle()))
}

// splitDue makes the splits that are due, except those of moving shards.
func (c *simCluster) splitDue() (split bool) {
	for {
		due := c.m.DueSplits(nil)
		i := slices.IndexFunc(due, func(s sharding.Split) bool { return !c.m.Group(s.Shard).Moving() })
		if i < 0 {
			return split
		}
		c.split(due[i].Shard)
		split = true
	}
}

// finishMoves makes all moves and splits. Like a real cluster, it begins to move shards before they split.
func (c *simCluster) finishMoves() {
	c.t.Helper()
	for begun := 0; ; {
		for _, mv := range c.m.Plan(c.now) {
			c.m = validMap(c.t)(c.m.WithMove(mv))
			begun++
			if mv.Shard != sharding.Meta && mv.Adding != "" {
				c.moved += float64(c.m.Group(mv.Shard).Range.Slots()) / sharding.Slots
				if c.onCopy != nil {
					c.onCopy(c.m.Group(mv.Shard))
				}
			}
		}
		if begun > 4*c.m.Replicas*(len(c.m.Groups)+5) {
			c.t.Fatalf("no end after %d moves: %+v, %s", begun, c.now, describe(c.m))
		}
		split := c.splitDue()
		moves := c.m.Moves()
		if len(moves) == 0 && !split {
			return
		}
		c.random.Shuffle(len(moves), func(i, j int) { moves[i], moves[j] = moves[j], moves[i] })
		for _, mv := range moves[:min(len(moves), 1+len(moves)/4)] {
			c.m = validMap(c.t)(c.m.WithMoved(mv.Shard))
		}
	}
}

// peers returns the nodes with which each node shares a data shard.
func (c *simCluster) peers() map[sharding.NodeID][]sharding.NodeID {
	peers := make(map[sharding.NodeID][]sharding.NodeID)
	for _, g := range c.m.Groups {
		for _, a := range g.Replicas {
			for _, b := range g.Replicas {
				if a != b && !slices.Contains(peers[a], b) {
					peers[a] = append(peers[a], b)
				}
			}
		}
	}
	return peers
}

// pairs counts the pairs of nodes that share a data shard.
func (c *simCluster) pairs() (n int) {
	for _, others := range c.peers() {
		n += len(others)
	}
	return n / 2
}

// sets returns the sizes of the sets of nodes that shared shards link, sorted.
func (c *simCluster) sets() (sizes []int) {
	peers, seen := c.peers(), make(map[sharding.NodeID]bool)
	for _, id := range c.m.Active() {
		size := 0
		for queue := []sharding.NodeID{id}; len(queue) > 0; queue = queue[1:] {
			if !seen[queue[0]] {
				seen[queue[0]] = true
				size++
				queue = append(queue, peers[queue[0]]...)
			}
		}
		if size > 0 {
			sizes = append(sizes, size)
		}
	}
	slices.Sort(sizes)
	return sizes
}

// fullest returns the data on the fullest node, relative to the mean.
func (c *simCluster) fullest() float64 {
	slots, total, highest := make(map[sharding.NodeID]int), 0, 0
	for _, g := range c.m.Groups {
		for _, id := range g.Replicas {
			slots[id] += g.Range.Slots()
			total += g.Range.Slots()
			highest = max(highest, slots[id])
		}
	}
	return float64(highest*len(c.m.Nodes)) / float64(total)
}
