package nodesim

import (
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestNodesKeepNothingForARemovedNode(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 3}, func(t *testing.T, c *Cluster) {
		w := c.StartWorkload(1)
		added := c.NewNode()
		added.Start()
		c.Must(c.Admin.AddNode(t.Context(), added.Addr))
		time.Sleep(15 * time.Second)
		removed := c.Node("n3")
		c.Await("the removal", Patience, func() error { return c.Admin.RemoveNode(t.Context(), removed.Name) })
		time.Sleep(15 * time.Second)
		w.Finish()
		removed.Stop()
		time.Sleep(time.Minute)

		if members := c.Node("n1").Status().Members; len(members) != 3 {
			t.Errorf("gossip knows %+v, want three nodes", members)
		}
		var stacks strings.Builder
		c.Must(pprof.Lookup("goroutine").WriteTo(&stacks, 2))
		const links = 3 * 2
		for function, limit := range map[string]int{"readindex.(*Confirmer).serve(": links, "raftnet.(*sendQueue).run(": 2 * links} {
			if got := strings.Count(stacks.String(), function); got == 0 || got > limit {
				t.Errorf("%d goroutines run %s), want 1 to %d", got, function, limit)
			}
		}
	})
}
