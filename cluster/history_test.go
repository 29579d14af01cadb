package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/history"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

// TestEveryNodeKnowsTheLoadOfAll also checks a node that starts later. Gossip may be lost, so each part begins again if
// the counts still differ after all repetitions of a report.
func TestEveryNodeKnowsTheLoadOfAll(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		b := bucket(t, c.Client(c.ClientConfig()), "b")
		written := func() uint64 { return uint64(c.sum(t, "manykv_request_keys_total", "operation=set-many")) }
		testkit.EventuallyWithin(t, longLimit, func() string {
			before, knew := written(), c.knownWrites()
			testkit.Must(t, b.SetMany(t.Context(), somePairs(300, "first")))
			return afterGossip(func() string {
				want := written() - before // attempts that timed out count later
				for i, now := range c.knownWrites() {
					if got := now.keys - knew[i].keys; got != want || now.nodes != 3 {
						return fmt.Sprintf("n%d knows of %d written keys and %d nodes, want %d and 3", i+1, got, now.nodes, want)
					}
				}
				return ""
			})
		})
		if h := c.Nodes[2].History(); !slices.ContainsFunc(h.Steps, func(l Load) bool { return l.Writes.P99 > 0 && l.Disk > 0 }) {
			t.Errorf("got the history %+v, want the writes and the disk in it", h)
		}
		if h := c.Nodes[2].NodeHistory("n1"); !slices.ContainsFunc(h.Steps, func(l Load) bool { return l.Nodes == 1 && l.Disk > 0 }) {
			t.Errorf("got the history %+v of n1, want its disk in it", h)
		}
		testkit.EventuallyWithin(t, longLimit, func() string {
			c.Stop(1)
			c.Start(1)
			return afterGossip(func() string {
				if all := c.knownWrites(); all[1] != all[0] && all[1] != all[2] {
					return fmt.Sprintf("got %+v, want that n2 knows what another node does", all)
				}
				for _, node := range []sharding.NodeID{"n1", "n2", "n3"} {
					if got, want := writesOf(c.Nodes[1], node), writesOf(c.Nodes[0], node); got != want {
						return fmt.Sprintf("n2 knows of %d keys that %s has written, want %d", got, node, want)
					}
				}
				return ""
			})
		})
	})
}

// writesOf returns how many keys a node has written, according to the history of n.
func writesOf(n *Node, node sharding.NodeID) (keys uint64) {
	steps, _ := n.history.LoadsOf(node)
	for _, l := range steps {
		keys += l.Keys[history.Writes]
	}
	return keys
}

// writeHistory summarises a node's history: the keys that were written, and the most nodes that reported one step.
type writeHistory struct{ keys, nodes uint64 }

func (c *testCluster) knownWrites() []writeHistory {
	all := make([]writeHistory, len(c.Nodes))
	for i, n := range c.Nodes {
		steps, _ := n.history.Loads()
		for _, l := range steps {
			all[i].keys += l.Keys[history.Writes]
			all[i].nodes = max(all[i].nodes, l.Nodes)
		}
	}
	return all
}

// afterGossip returns "" as soon as ok does, or its last result once no report of the present is on its way any more.
func afterGossip(ok func() string) string {
	for end := time.Now().Add(8 * history.StepTime); ; time.Sleep(20 * time.Millisecond) {
		if missing := ok(); missing == "" || time.Now().After(end) {
			return missing
		}
	}
}

func TestQuantilesOfDurations(t *testing.T) {
	var l history.Load
	if got := servedOf(&l, history.Reads, history.StepTime); got != (Served{}) {
		t.Errorf("got %+v of nothing", got)
	}
	l.Took[history.Reads][0] = 50                      // up to 0.1 ms
	l.Took[history.Reads][2] = 49                      // 0.2 to 0.4 ms
	l.Took[history.Reads][history.DurationBuckets] = 1 // longer than 13 s
	if got := servedOf(&l, history.Reads, history.StepTime); got.P50 != 100*time.Microsecond || got.P99.Round(time.Microsecond) != 400*time.Microsecond {
		t.Errorf("got %+v, want 0.1 ms and 0.4 ms", got)
	}
	l.Took[history.Reads][history.DurationBuckets] = 100
	if got := servedOf(&l, history.Reads, history.StepTime).P99; got < 13*time.Second {
		t.Errorf("got %v, want the last bound", got)
	}
}
