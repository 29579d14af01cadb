package nodesim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/throttle"
	"github.com/manykv/manykv/kv"
)

// loadBesideService loads a bucket for 9 s, during which one node's flushes do not end. It fails if a light service notices
// that, or if a node counts as slow. It returns the load's final rate as a fraction of its first.
func loadBesideService(c *Cluster, stalled *Node) float64 {
	const length, period = 9 * time.Second, 2 * time.Second
	ctx := c.t.Context()
	service, err := c.Admin.EnsureBucket(ctx, "service", kv.BucketOptions{})
	c.Must(err)
	load, err := c.Admin.EnsureBucket(ctx, "load", kv.BucketOptions{})
	c.Must(err)
	// A follower asks for an early hold only if it has a service itself, and Admin may choose to read elsewhere.
	reader := c.NewClient(client.Config{Addrs: []string{stalled.Addr}, Through: true})
	defer func() { c.Must(reader.Close()) }()
	onStalled, err := reader.Bucket(ctx, "service")
	c.Must(err)
	var serving sync.WaitGroup
	defer serving.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	serving.Go(func() {
		for range wait.Every(running, 100*time.Millisecond) {
			began := time.Now()
			c.Must(service.Set(ctx, "key", []byte("value")))
			_, err := onStalled.GetMany(ctx, []string{"key"})
			if took := time.Since(began); err != nil || took > 100*time.Millisecond {
				c.Fatalf("a write and a read of the service took %v: %v", took, err)
			}
		}
	})
	var batches atomic.Int64
	write := func() {
		n, pairs, value := batches.Add(1), make([]kv.Pair, 8), make([]byte, 16<<10)
		for i := range pairs {
			pairs[i] = kv.Pair{Key: fmt.Sprint(n, "/", i), Value: value}
		}
		c.Must(load.SetMany(ctx, pairs))
	}
	for range 120 { // nearly fills the write buffer
		write()
	}
	stalled.Disk.StallSyncs(Tables, length)
	var first, last atomic.Int64
	end := time.Now().Add(length)
	wait.EachLimited(3, 3, func(int) {
		for time.Now().Before(end) {
			write()
			switch left := time.Until(end); {
			case left > length-period:
				first.Add(1)
			case left > 0 && left < period:
				last.Add(1)
			}
		}
	})
	stop()
	time.Sleep(3 * time.Second) // a follower catches up
	v, err := c.Status()
	c.Must(err)
	c.Must(atRest(v))
	return float64(last.Load()) / float64(first.Load())
}

func withLargeBuffers(n *Node) {
	n.Config.WriteBufferBytes, n.Config.JournalBytes, n.Config.DiskReserveBytes = 19<<20, 1<<30, 2<<30
	n.Disk.Resize(100 << 30)
	n.Disk.Throttle(throttle.GP3())
}

func TestAStalledLeaderHoldsBackOnlyTheLoad(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 1, Replicas: 1, Shards: 1, Prepare: withLargeBuffers}, func(_ *testing.T, c *Cluster) {
		if got := loadBesideService(c, c.Leader(1)); got != 0 {
			c.Fatalf("the load has %.2f of its rate, want none", got)
		}
	})
}

func TestAStalledFollowerSlowsTheLoadUpToALimit(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1, Prepare: withLargeBuffers}, func(_ *testing.T, c *Cluster) {
		c.AwaitHealthy()
		leader := c.Leader(1)
		followers := slices.DeleteFunc(c.Nodes(), func(n *Node) bool { return n == leader })
		if got := loadBesideService(c, followers[0]); got < 0.4 || got > 0.65 {
			c.Fatalf("the load has %.2f of its rate, want about half", got)
		}
	})
}
