//go:build unix

package controller

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

var scale = flag.Bool("scale", false, "simulate a cluster of 128 nodes")

// The real controller and catalogue place the shards of 128 simulated nodes in four zones, in virtual time.
// The cluster is founded, grows to 512 shards of 100 GiB, loses a zone, and gets 30 new nodes.
func TestSimScale(t *testing.T) {
	if !*scale {
		t.Skip("takes a minute: make sim")
	}
	synctest.Test(t, func(t *testing.T) {
		c := &simNodes{
			testCluster: startCluster(t, sharding.NodeLimit),
			copied:      make(map[sharding.Shard]time.Time), sending: make(map[sharding.NodeID]time.Time), leaders: make(map[sharding.Shard]sharding.NodeID),
		}
		c.autoSplit, c.bytes = true, func(sharding.Range) uint64 { return 0 }
		controller, stop := c.runWith(c.config())
		defer stop()
		t.Log("| event | nodes | shards | took | moves | moved | leader changes | log entries | calls/s | CPU time | map |")

		c.phase("formation", 256, func() {
			for c.catalogue.Version() < codec.NewestVersion {
				time.Sleep(placeTick)
			}
			for i := range sharding.NodeLimit {
				c.reportZone(controller, i+1, string("abcd"[i/32]))
			}
		})
		const shards = sharding.MaxShardsPerNode * sharding.NodeLimit
		c.phase("50 TiB of data", shards, func() {
			c.set(func() {
				c.bytes = func(r sharding.Range) uint64 { return 50 << 40 / sharding.Slots * uint64(r.Slots()) }
			})
		})
		c.phase("idle", shards, func() { time.Sleep(10 * time.Minute) })

		lost := slices.DeleteFunc(c.catalogue.Map().Active(), func(id sharding.NodeID) bool { return c.catalogue.Zones()[id] != "d" })
		epoch := c.catalogue.Map().Epoch
		for _, id := range lost {
			c.set(func() { c.nodes[id].silent = true })
		}
		time.Sleep(2 * abandonAfter)
		if c.catalogue.Map().Epoch != epoch {
			t.Error("the map changed before the lost nodes were removed")
		}
		c.phase("a lost zone is removed", shards, func() {
			for _, id := range lost {
				testkit.Must(t, controller.decideNodes(t.Context(), catalogue.AppendRemoveNode(nil, id, "")))
			}
		})
		c.phase("30 nodes join", shards, func() {
			for i := sharding.NodeLimit + 1; i <= sharding.NodeLimit+30; i++ {
				testkit.Must(t, controller.addNode(t.Context(), c.newNode(i).Addr))
				c.reportZone(controller, i, "d")
			}
		})
	})
}

func (c *simNodes) reportZone(controller *Controller, node int, zone string) {
	request := codec.AppendString(append([]byte{peer.WireVersion}, 0, 0, 0, 0, 0, 0, 0, byte(node)), zone)
	testkit.Must(c.t, controller.ServeNodeZone(c.t.Context(), sharding.NodeID(fmt.Sprint("n", node)), request))
}

// phase calls event, waits until the cluster has settled with a number of shards, checks the placement, and logs
// a row of a table.
func (c *simNodes) phase(name string, shards int, event func()) {
	c.t.Helper()
	c.set(func() { c.simCounts = simCounts{} })
	began, cpu := time.Now(), cpuTime(c.t)
	event()
	m := c.catalogue.Map()
	for ; len(m.Groups) < shards || m.Moving() != nil || len(m.Active()) < len(m.Nodes) || len(m.Plan(sharding.Situation{Zones: c.catalogue.Zones()})) > 0; m = c.catalogue.Map() {
		time.Sleep(time.Second)
		if time.Since(began) > 90*time.Minute {
			c.t.Fatalf("%s: not settled with %d shards and the moves %v", name, len(m.Groups), m.Moves())
		}
	}
	took := time.Since(began)
	c.set(func() {
		c.t.Logf("| %s | %d | %d | %v | %d | %d GiB | %d | %d | %.0f | %.1f s | %.0f kB |", name, len(m.Nodes), len(m.Groups), took.Round(time.Second),
			c.moves, c.movedBytes>>30, c.transfers, c.entries, float64(c.calls)/took.Seconds(), (cpuTime(c.t) - cpu).Seconds(), float64(len(m.Append(nil)))/1e3)
	})
	if len(m.Groups) != shards {
		c.t.Errorf("%s: %d shards, want %d", name, len(m.Groups), shards)
	}
	if risks := m.AtRisk(c.catalogue.Zones()); len(risks) > 0 {
		c.t.Errorf("%s: shards depend on a zone: %v", name, risks)
	}
	held, led := make(map[sharding.NodeID]int), make(map[sharding.NodeID]int)
	for _, g := range m.Groups {
		led[g.Replicas[0]]++
		for _, id := range g.Replicas {
			held[id]++
		}
	}
	for what, by := range map[string]map[sharding.NodeID]int{"replicas": held, "leaders": led} {
		if n := slices.Sorted(maps.Values(by)); len(n) != len(m.Nodes) || n[len(n)-1]-n[0] > 1 {
			c.t.Errorf("%s: %d nodes have %d to %d %s, want all %d about the same", name, len(n), n[0], n[len(n)-1], what, len(m.Nodes))
		}
	}
}

// cpuTime returns the real CPU time of the process, which includes that of the simulated nodes.
func cpuTime(t *testing.T) time.Duration {
	var u syscall.Rusage
	testkit.Must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
