package nodesim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/throttle"
	"github.com/manykv/manykv/kv"
)

// loadBesideService loads a bucket for 9 s, during which one node's flushes do not end. It fails if a light service notices
// that, or if a node counts as slow. It returns in how many of the last 16 quarters of a second the load made progress.
func loadBesideService(c *Cluster, stalled *Node) (quarters int) {
	const length = 9 * time.Second
	ctx := c.t.Context()
	service, err := c.Admin.EnsureBucket(ctx, "service", kv.BucketOptions{})
	c.Must(err)
	load, err := c.Admin.EnsureBucket(ctx, "load", kv.BucketOptions{})
	c.Must(err)
	var serving sync.WaitGroup
	defer serving.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	serving.Go(func() {
		for range wait.Every(running, 100*time.Millisecond) {
			began := time.Now()
			c.Must(service.Set(ctx, "key", []byte("value")))
			_, err := service.GetMany(ctx, []string{"key"})
			if took := time.Since(began); err != nil || took > 100*time.Millisecond {
				c.Fatalf("a write and a read of the service took %v: %v", took, err)
			}
		}
	})
	time.Sleep(3 * time.Second)
	stalled.Disk.StallSyncs(Tables, length)
	progress, pairs, value := make(map[time.Duration]bool), make([]kv.Pair, 16), make([]byte, 16<<10)
	for n, end := 0, time.Now().Add(length); time.Now().Before(end); n++ {
		for i := range pairs {
			pairs[i] = kv.Pair{Key: fmt.Sprint(n, "/", i), Value: value}
		}
		c.Must(load.SetMany(ctx, pairs))
		if left := time.Until(end); left > 0 && left < 4*time.Second {
			progress[left/(time.Second/4)] = true
			time.Sleep(50 * time.Millisecond) // more data would only take longer to simulate
		}
	}
	time.Sleep(3 * time.Second) // a follower catches up
	v, err := c.Status()
	c.Must(err)
	c.Must(atRest(v))
	return len(progress)
}

func withLargeBuffers(n *Node) {
	n.Config.WriteBufferBytes, n.Config.JournalBytes, n.Config.DiskReserveBytes = 24<<20, 1<<30, 2<<30
	n.Disk.Resize(100 << 30)
	n.Disk.Throttle(throttle.GP3())
}

func TestAStalledLeaderHoldsBackOnlyTheLoad(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Nodes: 1, Replicas: 1, Shards: 1, Prepare: withLargeBuffers}, func(_ *testing.T, c *Cluster) {
		if got := loadBesideService(c, c.Leader(1)); got != 0 {
			c.Fatalf("the load made progress in %d of 16 periods, want none", got)
		}
	})
}

func TestAStalledFollowerSlowsTheLoadUpToALimit(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1, Prepare: withLargeBuffers}, func(_ *testing.T, c *Cluster) {
		c.AwaitHealthy()
		leader := c.Leader(1)
		followers := slices.DeleteFunc(c.Nodes(), func(n *Node) bool { return n == leader })
		if got := loadBesideService(c, followers[0]); got < 8 || got > 12 {
			c.Fatalf("the load made progress in %d of 16 periods, want about half", got)
		}
	})
}
