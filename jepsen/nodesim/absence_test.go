package nodesim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
)

// metric returns the sum of a metric of a running node, over all its labels.
func metric(n *Node, name string) (sum float64) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(n.Running().Metrics()...)
	families, err := registry.Gather()
	n.c.Must(err)
	i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == name })
	for _, m := range families[i].GetMetric() {
		sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
	}
	return sum
}

// absence is a cluster with 24 MiB of pairs, whose third node is stopped. Journals have 8 MiB.
type absence struct {
	*Workload
	away *Node
}

func inAbsence(t *testing.T, cfg Config, script func(c *Cluster, a absence)) {
	cfg.Shards = 2
	Run(t, cfg, func(_ *testing.T, c *Cluster) {
		a := absence{c.StartWorkload(1), c.Node("n3")}
		c.Must(a.Import("old", 24))
		c.AwaitHealthy()
		a.away.Stop()
		script(c, a)
	})
}

// miss writes pairs, and checks that the other nodes have truncated their journals meanwhile.
func (a absence) miss(mib int) {
	witness := a.c.Node("n1")
	before := len(witness.Logged("journal truncated"))
	a.c.Must(a.Import("new", mib))
	time.Sleep(5 * time.Second)
	if len(witness.Logged("journal truncated")) == before {
		a.c.Fatalf("the journal was not truncated")
	}
}

// finish brings the node back, and returns how many snapshots it has needed.
func (a absence) finish() (snapshots int) {
	a.away.Start()
	a.c.AwaitConverged()
	a.Finish()
	a.awaitNothingKept()
	return int(metric(a.away, "manykv_raft_snapshots_total"))
}

func (a absence) awaitNothingKept() {
	a.c.Await("the kept logs are deleted", Patience, func() error {
		for _, n := range a.c.Nodes() {
			if files, _ := os.ReadDir(filepath.Join(n.Disk.Dir(), "kept")); len(files) > 0 {
				return fmt.Errorf("%s has %d files", n, len(files))
			}
		}
		return nil
	})
}

func TestANodeThatReturnsFetchesOnlyWhatItMissed(t *testing.T) {
	testkit.Slow(t)
	inAbsence(t, Config{}, func(c *Cluster, a absence) {
		const missed = 16
		a.miss(missed)
		for _, n := range c.Nodes()[:2] { // the kept log survives that, and former followers have it too
			n.Kill()
			n.Start()
		}
		snapshots := a.finish()
		if received := metric(a.away, "manykv_transport_bytes_total") / (1 << 20); snapshots > 0 || received > 1.2*missed {
			c.Fatalf("after missing %d MiB, the node has received %.1f MiB of entries and %d snapshots", missed, received, snapshots)
		}
	})
}

func TestANodeThatMissesASplitNeedsNoSnapshot(t *testing.T) {
	testkit.Slow(t)
	inAbsence(t, Config{}, func(c *Cluster, a absence) {
		a.away.Start() // a split begins only if all nodes are up
		c.AwaitHealthy()
		c.Must(c.Admin.DrainNode(t.Context(), a.away.Name))
		time.Sleep(5 * time.Second)
		a.away.SlowDown(memnet.Slowdown{Delay: 100 * time.Millisecond})
		_, err := c.Admin.SplitShard(t.Context(), 1)
		c.Must(err)
		a.away.Kill()
		a.away.SlowDown(memnet.Slowdown{})
		c.Must(c.Admin.UndrainNode(t.Context(), a.away.Name))
		a.miss(12)
		if snapshots := a.finish(); snapshots > 0 {
			c.Fatalf("the node has received %d snapshots", snapshots)
		}
	})
}

func TestALogThatOutweighsItsShardIsNotKept(t *testing.T) {
	testkit.Slow(t)
	inAbsence(t, Config{}, func(c *Cluster, a absence) {
		for range 8 { // the same pairs each time
			a.miss(10)
		}
		kept, store := metric(c.Node("n1"), "manykv_log_kept_bytes"), metric(c.Node("n1"), "manykv_store_bytes")
		if kept > store+cluster.MinJournalBytes { // only whole files are deleted
			c.Fatalf("%.0f bytes of log are kept for a store of %.0f", kept, store)
		}
		if snapshots := a.finish(); snapshots != 2 {
			c.Fatalf("the node has received %d snapshots, want one of each shard", snapshots)
		}
	})
}

func healAfterAMinute(n *Node) { n.Config.HealAfter = time.Minute }

func TestALostNodeThatNobodyCanReplaceNeedsNoSnapshot(t *testing.T) {
	testkit.Slow(t)
	inAbsence(t, Config{Prepare: healAfterAMinute}, func(c *Cluster, a absence) {
		a.miss(12)
		time.Sleep(90 * time.Second)
		if metric(c.Leader(0), "manykv_map_lost_replicas") == 0 {
			c.Fatalf("the node is not lost: the test shows nothing")
		}
		if snapshots := a.finish(); snapshots > 0 {
			c.Fatalf("the node has received %d snapshots", snapshots)
		}
	})
}

func TestNoLogIsKeptForAReplicaThatWasRebuiltElsewhere(t *testing.T) {
	testkit.Slow(t)
	inAbsence(t, Config{Prepare: healAfterAMinute}, func(c *Cluster, a absence) {
		a.miss(12)
		if metric(c.Node("n1"), "manykv_log_kept_bytes") == 0 {
			c.Fatalf("nothing is kept for a node that is only down")
		}
		spare := c.NewNode()
		spare.Start()
		c.Must(c.Admin.AddNode(t.Context(), spare.Addr))
		time.Sleep(time.Minute)
		a.awaitNothingKept()
		a.finish()
	})
}

func TestTheKeptLogRefusesNoWrite(t *testing.T) {
	testkit.Slow(t)
	inAbsence(t, Config{}, func(c *Cluster, a absence) {
		for _, n := range c.Nodes()[:2] { // room for the pairs and the reserve, but not for their log as well
			n.Disk.Occupy(n.Disk.Free() - 96<<20)
		}
		a.miss(56)
		for _, n := range c.Nodes()[:2] {
			if kept := metric(n, "manykv_log_kept_bytes") / (1 << 20); kept > 40 {
				c.Fatalf("%s keeps %.0f MiB", n, kept)
			}
			n.Disk.Occupy(0)
		}
		a.finish()
	})
}
