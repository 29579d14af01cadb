//go:build linux

package upgrade

import (
	"testing"
	"time"

	"github.com/manykv/manykv/jepsen"
	"github.com/manykv/manykv/kv"
)

// TestLargeCluster has the newest release use a cluster of which it can see only some nodes.
func TestLargeCluster(t *testing.T) {
	if *large == 0 {
		t.Skip("starts many nodes: make test-large")
	}
	today, err := jepsen.Build(t.Context(), t.TempDir(), "", false)
	must(t, err)
	release, err := jepsen.BuildRelease(t.Context(), jepsen.Releases[len(jepsen.Releases)-1], t.TempDir(), "", false)
	must(t, err)
	p, began := &pair{release: release, today: today}, time.Now()
	c, config := p.formWith(t, today, *large)
	t.Logf("%d nodes accept writes to all shards after %v", *large, time.Since(began).Round(time.Second))
	asking := dial(t, c, anyNode)
	rise(t, asking, kv.GrowthVersion)
	must(t, c.Spares[0].Start())
	began = time.Now()
	addNode(t, today, c.Spares[0], config)
	t.Logf("another node has its shards after %v", time.Since(began).Round(time.Second))
	p.watchSplit(t, config)
	p.backupSplit(t, config)
	useCommands(t, release, config, "release")
	useCommands(t, today, config, "today")
	t.Log(run(t, today, "status", "--wait", "1m", "--config", config))
	whole(t, asking)
}
