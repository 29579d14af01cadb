//go:build linux

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// regroup upgrades a cluster whose shards the release has scattered. Nothing moves until the operator asks, and the
// release's commands still finish afterwards.
func (p *pair) regroup(t *testing.T) {
	app := build(t, p.release, "app")
	c, config := p.formWith(t, p.release, nodes+1)
	grown, spare := c.Spares[:nodes], c.Spares[nodes]
	for _, node := range grown {
		testkit.Must(t, node.Start())
		addNode(t, p.release, node, config)
	}
	awaitHealthy := func() string { return run(t, p.today, "status", "--wait", "100s", "--config", config) }
	awaitHealthy()
	asking := dial(t, c, testbed.AnyNode)
	before, scattered := placement(t, asking)
	if !scattered {
		t.Fatalf("the release has not scattered the shards:\n%s", before)
	}
	for _, node := range slices.Concat(c.Nodes, grown) {
		testkit.Must(t, node.Stop(commandTime))
		node.Program = p.today
		testkit.Must(t, node.Start())
		awaitHealthy()
	}
	rise(t, asking, kv.CopysetsVersion)
	load := startLoad(t, c, app, config)
	load.await(someWrites)
	if status := awaitHealthy(); !strings.Contains(status, "manykv shard regroup") {
		t.Errorf("status does not suggest regrouping:\n%s", status)
	}
	t.Log(run(t, p.today, "shard", "regroup", "--dry-run", "--config", config))
	if after, _ := placement(t, asking); after != before {
		t.Fatalf("the upgrade has moved replicas from\n%sto\n%s", before, after)
	}

	run(t, p.today, "shard", "regroup", "--yes", "--config", config)
	if after, scattered := placement(t, asking); scattered {
		t.Errorf("the shards are still scattered:\n%s", after)
	}
	spare.Program = p.today
	testkit.Must(t, spare.Start())
	addNode(t, p.release, spare, config)
	run(t, p.release, "node", "remove", spare.Name, "--config", config)
	load.await(someWrites)
	load.end()
	whole(t, asking)
}

// placement describes which nodes hold each data shard, and reports whether the shards are scattered.
func placement(t *testing.T, asking *client.Client) (description string, scattered bool) {
	t.Helper()
	m, err := asking.Nodes(t.Context())
	testkit.Must(t, err)
	var text strings.Builder
	for _, g := range m.Groups {
		fmt.Fprintln(&text, g.Shard, slices.Sorted(slices.Values(g.Nodes())))
	}
	return text.String(), m.Scattered()
}
