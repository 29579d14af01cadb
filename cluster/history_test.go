package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/gossip"
)

// TestEveryNodeKnowsTheLoadOfAll also checks a node that starts later.
func TestEveryNodeKnowsTheLoadOfAll(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	b := bucket(t, c.client(c.clientConfig()), "b")
	must(t, b.SetMany(t.Context(), somePairs(300, "first")))
	var written uint64
	knows := func(i int) string {
		var keys, most uint64
		steps, _ := c.nodes[i].gossip.Loads()
		for _, l := range steps {
			keys += l.Keys[gossip.Writes]
			most = max(most, l.Nodes)
		}
		if keys != written || most != 3 {
			return fmt.Sprintf("n%d knows of %d written keys and %d nodes, want %d and 3", i+1, keys, most, written)
		}
		return ""
	}
	for i := range c.nodes {
		eventually(t, 4*gossip.StepTime, func() string {
			written = uint64(c.sum(t, "manykv_request_keys_total", "operation=set-many")) // attempts that timed out count later
			return knows(i)
		})
	}
	if h := c.nodes[2].History(); !slices.ContainsFunc(h.Steps, func(l Load) bool { return l.Writes.P99 > 0 && l.Disk > 0 }) {
		t.Errorf("got the history %+v, want the writes and the disk in it", h)
	}
	c.stop(1)
	c.start(1)
	eventually(t, 4*gossip.StepTime, func() string { return knows(1) })
}

func TestQuantilesOfDurations(t *testing.T) {
	var l gossip.Load
	if got := servedOf(&l, gossip.Reads); got != (Served{}) {
		t.Errorf("got %+v of nothing", got)
	}
	l.Took[gossip.Reads][0], l.Took[gossip.Reads][2], l.Took[gossip.Reads][gossip.DurationBuckets] = 50, 49, 1 // up to 0.1 ms, 0.2 to 0.4 ms, longer than 13 s
	if got := servedOf(&l, gossip.Reads); got.P50 != 100*time.Microsecond || got.P99.Round(time.Microsecond) != 400*time.Microsecond {
		t.Errorf("got %+v, want 0.1 ms and 0.4 ms", got)
	}
	l.Took[gossip.Reads][gossip.DurationBuckets] = 100
	if got := servedOf(&l, gossip.Reads).P99; got < 13*time.Second {
		t.Errorf("got %v, want the last bound", got)
	}
}
