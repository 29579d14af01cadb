package nodesim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

const (
	// transferMiB is the size of the shard, and so the number of seconds that its transfer takes.
	transferMiB = 20
	// maxSentRatio is how many times its size may be sent for a shard.
	maxSentRatio = 1.2
)

var oneSlowShard = Config{Shards: 1, Prepare: func(n *Node) { n.Config.TransferRateBytes = cluster.MinTransferRateBytes }}

// sentMiB returns how much the running nodes have written to bulk streams.
func sentMiB(c *Cluster) (mib float64) {
	for _, n := range c.Nodes() {
		registry := prometheus.NewRegistry()
		registry.MustRegister(n.Running().Metrics()...)
		families, err := registry.Gather()
		c.Must(err)
		for _, f := range families {
			for _, m := range f.GetMetric() {
				if f.GetName() == "manykv_transport_bulk_bytes_total" && m.GetLabel()[0].GetValue() == "out" {
					mib += m.GetCounter().GetValue() / (1 << 20)
				}
			}
		}
	}
	return mib
}

// fillShard writes transferMiB.
func fillShard(t *testing.T, c *Cluster) {
	bucket, err := c.Admin.EnsureBucket(t.Context(), "large", kv.BucketOptions{})
	c.Must(err)
	value, noise := make([]byte, 128<<10), rand.NewChaCha8([32]byte{})
	for i := range 8 * transferMiB {
		_, _ = noise.Read(value)
		c.Must(bucket.SetMany(t.Context(), []kv.Pair{{Key: fmt.Sprint(i), Value: value}}))
		time.Sleep(10 * time.Millisecond)
	}
}

// beginTransfer fills the shard, and replaces the disk of a node. It returns when that node receives the shard.
func beginTransfer(t *testing.T, c *Cluster, receiver *Node) *Workload {
	fillShard(t, c)
	w := c.StartWorkload(1)
	replaceDisk(t, c, receiver)
	c.Await("the transfer has begun", Patience, func() error {
		if mib := sentMiB(c); mib < 1 {
			return fmt.Errorf("%.1f MiB were sent", mib)
		}
		return nil
	})
	return w
}

func replaceDisk(t *testing.T, c *Cluster, n *Node) {
	n.Stop()
	n.Disk.Wipe()
	n.Start()
	c.Await("the replacement", Patience, func() error { return c.Admin.ReplaceNode(t.Context(), n.Name, n.Addr) })
}

// awaitLeader waits until a node leads the shard, or until it no longer does.
func awaitLeader(c *Cluster, n *Node, leads bool) {
	c.Await("the leadership has moved", Patience, func() error {
		if leader := c.Leader(1); (leader == n) != leads {
			return fmt.Errorf("%s leads", leader)
		}
		return nil
	})
}

// neither returns the node that is neither a nor b.
func neither(c *Cluster, a, b *Node) *Node {
	return slices.DeleteFunc(c.Nodes(), func(n *Node) bool { return n == a || n == b })[0]
}

func checkSentOnce(t *testing.T, c *Cluster, w *Workload) {
	c.AwaitHealthy()
	w.Finish()
	c.AwaitConverged()
	ratio := sentMiB(c) / transferMiB
	c.Notef("%.2f times the shard was sent", ratio)
	if ratio > maxSentRatio {
		t.Errorf("want at most %v times", maxSentRatio)
	}
}

func TestBalancingWaitsForATransfer(t *testing.T) {
	testkit.Slow(t)
	Run(t, oneSlowShard, func(t *testing.T, c *Cluster) {
		preferred := c.Node(c.Map().Groups[0].Replicas[0])
		c.Must(c.Admin.DrainNode(t.Context(), preferred.Name))
		awaitLeader(c, preferred, false)
		w := beginTransfer(t, c, neither(c, preferred, c.Leader(1)))
		c.Must(c.Admin.UndrainNode(t.Context(), preferred.Name))
		awaitLeader(c, preferred, true)
		if mib := sentMiB(c); mib < transferMiB {
			t.Errorf("the leadership has moved after %.1f of %d MiB", mib, transferMiB)
		}
		checkSentOnce(t, c, w)
	})
}

func TestBalancingDoesNotWaitForAReplacedReceiver(t *testing.T) {
	testkit.Slow(t)
	Run(t, oneSlowShard, func(t *testing.T, c *Cluster) {
		preferred := c.Node(c.Map().Groups[0].Replicas[0])
		c.Must(c.Admin.DrainNode(t.Context(), preferred.Name))
		awaitLeader(c, preferred, false)
		receiver := neither(c, preferred, c.Leader(1))
		w := beginTransfer(t, c, receiver)
		time.Sleep(transferMiB / 4 * time.Second)
		receiver.Kill()
		replaceDisk(t, c, receiver)
		c.Must(c.Admin.UndrainNode(t.Context(), preferred.Name))
		began := time.Now()
		awaitLeader(c, preferred, true)
		if took := time.Since(began); took > 2*transferMiB*time.Second {
			t.Errorf("the leadership has moved after %v, although a transfer takes %d s", took, transferMiB)
		}
		w.Finish()
	})
}

func TestATransferOutlivesItsLeader(t *testing.T) {
	testkit.Slow(t)
	Run(t, oneSlowShard, func(t *testing.T, c *Cluster) {
		replicas := c.Map().Groups[0].Replicas
		sender := c.Node(replicas[0])
		awaitLeader(c, sender, true)
		w := beginTransfer(t, c, c.Node(replicas[2]))
		c.Must(c.Admin.DrainNode(t.Context(), sender.Name))
		awaitLeader(c, sender, false)
		if mib := sentMiB(c); mib > transferMiB/2 {
			t.Errorf("a drained node has kept its leadership for %.1f of %d MiB", mib, transferMiB)
		}
		time.Sleep(transferMiB * time.Second)
		c.Must(c.Admin.UndrainNode(t.Context(), sender.Name))
		checkSentOnce(t, c, w)
	})
}
