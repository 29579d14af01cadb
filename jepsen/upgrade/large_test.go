//go:build linux

package upgrade

import (
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// TestLargeCluster has the newest release use a cluster of which it can see only some nodes. Most nodes have no
// shards, because all share the processors of one machine.
func TestLargeCluster(t *testing.T) {
	if *large == 0 {
		t.Skip("starts many nodes: make test-large")
	}
	today, err := testbed.Build(t.Context(), t.TempDir(), "", false)
	testkit.Must(t, err)
	release, err := testbed.BuildRelease(t.Context(), "3479519", t.TempDir(), "", false) // the last one that knows only 64 nodes
	testkit.Must(t, err)
	p := &pair{release: release, today: today}
	t.Setenv("MANYKV_AUTO_SPLIT", "off")
	c, config := p.formWith(t, today, *large-nodes)
	asking, began := dial(t, c, testbed.AnyNode), time.Now()
	rise(t, asking, kv.GrowthVersion)
	for _, node := range c.Spares {
		testkit.Must(t, node.Start())
		addNode(t, today, node, config, "--wait=false")
	}
	for n := lanes; n < 4*lanes; n++ {
		splitWidest(t, asking, n)
	}
	run(t, today, "status", "--wait", "100s", "--config", config)
	t.Logf("%d nodes have settled after %v", *large, time.Since(began).Round(time.Second))
	p.watchSplit(t, config)
	p.backupSplit(t, config)
	useCommands(t, release, config, "release", "status", "debug") // these need to know all replicas
	useCommands(t, today, config, "today")
	whole(t, asking)
}
