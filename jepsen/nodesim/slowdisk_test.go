package nodesim

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// writeSteadily starts 50 writes a second, and fails the run if one fails or exceeds the limit.
func writeSteadily(t *testing.T, c *Cluster, length, limit time.Duration) {
	const pause = 20 * time.Millisecond
	bucket, err := c.Admin.EnsureBucket(t.Context(), "b", kv.BucketOptions{})
	c.Must(err)
	var writers sync.WaitGroup
	for i := range int(length / pause) {
		writers.Go(func() {
			began := time.Now()
			c.Must(bucket.Set(t.Context(), fmt.Sprint(i), nil))
			if took := time.Since(began); took > limit {
				c.Fatalf("write %d took %v, want at most %v", i, took, limit)
			}
		})
		time.Sleep(pause)
	}
	writers.Wait()
}

// Leaders that have never seen a quick answer keep many requests in flight, as on a long link.
func TestAClusterThatRestartsOnSlowDisksAcceptsWrites(t *testing.T) {
	testkit.Slow(t)
	const syncTime = 300 * time.Millisecond
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		for _, n := range c.Nodes() {
			n.Kill()
		}
		for _, n := range c.Nodes() {
			n.Start()
			n.Disk.SlowDown(syncTime)
		}
		time.Sleep(30 * time.Second) // for elections and balancing
		writeSteadily(t, c, 20*time.Second, 10*syncTime)
	})
}

func TestAPreferredLeaderThatLagsDelaysNoWrite(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(t *testing.T, c *Cluster) {
		preferred := c.Leader(1)
		preferred.Stop()
		time.Sleep(5 * time.Second)
		preferred.Start()
		preferred.Disk.SlowDown(1500 * time.Millisecond)
		writeSteadily(t, c, 20*time.Second, 500*time.Millisecond)
	})
}
