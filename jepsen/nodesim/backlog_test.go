package nodesim

import (
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/kv"
)

// At 64 entries per round trip, the backlog alone would take five seconds.
func TestWritesResumeSoonAfterADistantNodeReturns(t *testing.T) {
	testkit.Slow(t)
	const entries, limit = 8000, 3 * time.Second
	Run(t, Config{Shards: 1}, func(t *testing.T, c *Cluster) {
		bucket, err := c.Admin.EnsureBucket(t.Context(), "b", kv.BucketOptions{})
		c.Must(err)
		write := func(i int) error {
			return bucket.SetMany(t.Context(), []kv.Pair{{Key: fmt.Sprint(i), Value: []byte("v")}})
		}
		leader := c.Leader(1)
		var followers []*Node
		for _, n := range c.Nodes() {
			if n != leader {
				followers = append(followers, n)
			}
		}
		behind := followers[0]
		behind.Stop()
		for i := range entries {
			c.Must(write(i))
		}
		followers[1].Kill()
		behind.SlowDown(memnet.Slowdown{Delay: 20 * time.Millisecond})
		behind.Start()
		c.Await("the shard has a majority and a leader", Patience, func() error {
			for _, s := range behind.Status().Shards {
				if s.Shard == 1 && s.Leader != "" {
					return nil
				}
			}
			return fmt.Errorf("%s knows no leader", behind)
		})
		began := time.Now()
		c.Await("a write succeeds", Patience, func() error { return write(entries) })
		took := time.Since(began)
		c.Notef("writes resume after %v", took)
		if took > limit {
			c.Fatalf("writes resumed after %v, want at most %v", took, limit)
		}
		followers[1].Start()
		c.AwaitConverged()
	})
}
