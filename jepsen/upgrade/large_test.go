//go:build linux

package upgrade

import (
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/jepsen"
	"github.com/manykv/manykv/kv"
)

// joinAtOnce is how many nodes are added together. All share the processors of one machine.
const joinAtOnce = 8

// TestLargeCluster has the newest release use a cluster of which it can see only some nodes.
func TestLargeCluster(t *testing.T) {
	if *large == 0 {
		t.Skip("starts many nodes: make test-large")
	}
	today, err := jepsen.Build(t.Context(), t.TempDir(), "", false)
	must(t, err)
	release, err := jepsen.BuildRelease(t.Context(), jepsen.Releases[len(jepsen.Releases)-1], t.TempDir(), "", false)
	must(t, err)
	p := &pair{release: release, today: today}
	c, config := p.formWith(t, today, *large-nodes)
	asking, began := dial(t, c, anyNode), time.Now()
	rise(t, asking, kv.GrowthVersion)
	for some := range slices.Chunk(c.Spares, joinAtOnce) {
		for _, node := range some {
			must(t, node.Start())
			addNode(t, today, node, config, "--wait=false")
		}
		run(t, today, "status", "--wait", "100s", "--config", config)
		t.Logf("%s has its shards after %v", some[len(some)-1].Name, time.Since(began).Round(time.Second))
	}
	p.watchSplit(t, config)
	p.backupSplit(t, config)
	useCommands(t, release, config, "release")
	useCommands(t, today, config, "today")
	t.Log(run(t, today, "status", "--wait", "1m", "--config", config))
	whole(t, asking)
}
