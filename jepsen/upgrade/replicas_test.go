//go:build linux

package upgrade

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// replicas changes the number of replicas after an upgrade, while the release's program and commands use the cluster.
func (p *pair) replicas(t *testing.T) {
	app := build(t, p.release, "app")
	c, config := p.formWith(t, p.release, 0)
	asking := dial(t, c, testbed.AnyNode)
	for _, node := range c.Nodes {
		testkit.Eventually(t, func() string {
			if err := asking.SetReplicas(t.Context(), 1); !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), "format version") {
				return fmt.Sprintf("before the upgrade of %s: got %v, want a refusal that names the format version", node.Name, err)
			}
			return ""
		})
		testkit.Must(t, node.Stop(commandTime))
		node.Program = p.today
		testkit.Must(t, node.Start())
		run(t, p.today, "status", "--wait", "100s", "--config", config)
	}
	rise(t, asking, kv.ReplicasVersion)
	load := startLoad(t, c, app, config)
	for _, count := range []string{"1", "3"} {
		load.await(someWrites)
		run(t, p.today, "shard", "replicas", count, "--yes", "--config", config)
		run(t, p.release, "status", "--wait", "100s", "--config", config)
	}
	load.await(someWrites)
	load.end()
	whole(t, asking)
}
