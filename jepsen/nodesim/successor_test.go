package nodesim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/kv"
)

// The next replica in the map lacks few entries, but they are large, and it needs many seconds for them.
func TestADrainedLeaderPassesOverALaggingFollower(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Shards: 1}, func(t *testing.T, c *Cluster) {
		replicas := c.Map().Group(1).Replicas
		leader, lagging, current := c.Node(replicas[0]), c.Node(replicas[1]), c.Node(replicas[2])
		bucket, err := c.Admin.EnsureBucket(t.Context(), "large", kv.BucketOptions{})
		c.Must(err)
		awaitLeader(c, leader, true)

		lagging.Stop()
		value, random := make([]byte, 200<<10), rand.NewChaCha8([32]byte{})
		for i := range 100 {
			_, _ = random.Read(value)
			c.Must(bucket.Set(t.Context(), fmt.Sprint(i), value))
		}
		time.Sleep(15 * time.Second)
		lagging.SlowDown(memnet.Slowdown{Bandwidth: 2 << 20})
		lagging.Start()
		time.Sleep(2 * time.Second) // a node that has just started is no successor anyway
		if state := leader.Status().Shards[1].Followers[lagging.ID()]; state != coordinator.FollowerLagging {
			c.Fatalf("%s is %q: the test shows nothing", lagging, state)
		}

		c.Must(c.Admin.DrainNode(t.Context(), leader.Name))
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
			began := time.Now()
			c.Must(bucket.Set(t.Context(), "small", nil))
			if took := time.Since(began); took > 500*time.Millisecond {
				t.Errorf("a write took %v", took)
			}
		}
		if got, failed := c.Leader(1), leader.Logged("leadership not transferred"); got != current || len(failed) > 0 {
			t.Errorf("%s leads after the failures %q, want %s and none", got, failed, current)
		}
	})
}
