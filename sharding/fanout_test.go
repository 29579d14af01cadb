package sharding_test

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// fanOut has the mean number of messages that a batch causes.
type fanOut struct {
	read     float64 // the nodes that a read asks
	confirms float64 // the peers with which each confirms: leaders of its shards, and followers where it leads
	written  float64 // the nodes that a write asks
}

// countMessages sends batches of 100 random keys. Like coordinator/route, a read prefers the nodes that it has
// picked already, and otherwise the one whose turn it is.
func (c *simCluster) countMessages() (f fanOut) {
	const batches, keys = 500, 100
	nodes, orders := c.m.Active(), c.m.Succession()
	for range batches {
		first := c.random.IntN(len(nodes))
		picked, leaders := make(map[sharding.NodeID]bool), make(map[sharding.NodeID]bool)
		rank := func(id sharding.NodeID) int {
			at, _ := slices.BinarySearch(nodes, id)
			turn := (at - first + len(nodes)) % len(nodes)
			if picked[id] {
				return turn
			}
			return len(nodes) + turn
		}
		confirms := make(map[[2]sharding.NodeID]bool)
		for range keys {
			g := c.m.GroupOf(uint16(c.random.IntN(sharding.Slots)))
			asked := slices.MinFunc(g.Replicas, func(a, b sharding.NodeID) int { return rank(a) - rank(b) })
			picked[asked] = true
			order := orders[g.Shard]
			leaders[order[0]] = true
			peers := order[:1]
			if asked == order[0] {
				peers = order[1:]
			}
			for _, peer := range peers {
				confirms[[2]sharding.NodeID{asked, peer}] = true
			}
		}
		f.read += float64(len(picked)) / batches
		f.confirms += float64(len(confirms)) / float64(len(picked)) / batches
		f.written += float64(len(leaders)) / batches
	}
	return f
}

// With -v, this prints the estimate for clusters that have grown node by node.
func TestMessagesOfABatch(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	grouped, scattered := foundSim(t, 1, 3, 3, "", true), foundSim(t, 1, 3, 3, "", false)
	t.Log("with copysets / without")
	t.Log("nodes    read asks  confirms with  write asks  pairs with a shard  fullest node  data copied")
	for _, nodes := range []int{3, 6, 10, 12, 24, 48, 128} {
		grouped.growTo(nodes)
		scattered.growTo(nodes)
		g, s := grouped.countMessages(), scattered.countMessages()
		t.Logf("%5d  %4.1f / %4.1f      %.1f / %.1f  %4.1f / %4.1f        %3d / %3d   %.2f / %.2f  %4.1f / %4.1f",
			nodes, g.read, s.read, g.confirms, s.confirms, g.written, s.written,
			grouped.pairs(), scattered.pairs(), grouped.fullest(), scattered.fullest(), grouped.moved, scattered.moved)
		if sets := (nodes + 2) / 3; g.read > float64(sets)+0.5 || nodes%3 == 0 && g.confirms > 2.01 {
			t.Errorf("%d nodes: a read asks %.1f, which confirm with %.1f; want at most %d and 2", nodes, g.read, g.confirms, sets)
		}
	}
}
