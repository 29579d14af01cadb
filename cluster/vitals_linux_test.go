package cluster

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// This test runs in real time, because it blocks a real file.
func TestASlowMetaLeaderIsFoundAndRecovers(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := startCluster(t, 3)
	var victim *Node
	testkit.Await(t, "a leader of the meta group", func() bool {
		for _, n := range c.Nodes {
			if r := n.replica(sharding.Meta); r != nil && r.Leads() {
				victim = n
			}
		}
		return victim != nil
	})
	repair := blockDiskProbe(t, victim)
	defer repair()
	c.awaitSlow(victim.self.Name)
	if got := victim.peers.Health().Nodes[victim.self.Name].Slow; got.Cause != health.Disk || got.Measured <= got.Typical {
		t.Errorf("got %v, want a slow disk", got)
	}
	repair()
	c.awaitSlow()
	c.awaitLeaders(6, 0, 0)
}

// blockDiskProbe replaces a node's probe file with a named pipe, which blocks until it has a reader.
func blockDiskProbe(t *testing.T, n *Node) (repair func()) {
	path := n.dir.Path(datadir.ProbeFile)
	testkit.Must(t, syscall.Mkfifo(path+".pipe", 0o600))
	testkit.Must(t, os.Rename(path+".pipe", path))
	return sync.OnceFunc(func() {
		reader, err := os.OpenFile(path, os.O_RDWR, 0)
		testkit.Must(t, err)
		t.Cleanup(func() { reader.Close() })
		testkit.Must(t, os.Remove(path))
	})
}

// awaitSlow waits until all nodes know that exactly these are slow.
func (c *testCluster) awaitSlow(want ...sharding.NodeID) {
	c.t.Helper()
	testkit.EventuallyWithin(c.t, 2*longLimit, func() string {
		for _, n := range c.Nodes {
			if got := n.peers.Health().In(health.Slow); !slices.Equal(got, want) {
				return fmt.Sprintf("%s: slow nodes %v, want %v; its report: %+v", n.Name(), got, want, n.vitals.Report())
			}
		}
		return ""
	})
}
