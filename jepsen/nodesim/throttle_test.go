package nodesim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/throttle"
	"github.com/manykv/manykv/kv"
)

func TestEachLimitOfADiskSlowsANode(t *testing.T) {
	testkit.Slow(t)
	const writes, valueBytes = 32, 16 << 10
	// Each limit allows 8 writes a second if a write costs only its value and one sync. The node also does other
	// work, and an idle disk saves a short burst.
	const minTime, maxTime = 3800 * time.Millisecond, 30 * time.Second
	Run(t, Config{Nodes: 1, Replicas: 1}, func(t *testing.T, c *Cluster) {
		bucket, err := c.Admin.EnsureBucket(t.Context(), "b", kv.BucketOptions{})
		c.Must(err)
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
		for _, step := range []struct {
			limits   throttle.Limits
			min, max time.Duration
		}{
			{throttle.Limits{}, 0, minTime / 2},
			{throttle.Limits{BytesPerSecond: 8 * valueBytes}, minTime, maxTime},
			{throttle.Limits{OperationsPerSecond: 8}, minTime, maxTime},
			{throttle.Limits{Latency: time.Second / 8}, minTime, maxTime},
		} {
			c.Nodes()[0].Disk.Throttle(step.limits)
			began := time.Now()
			for i := range writes {
				random.Read(value)
				c.Must(bucket.Set(t.Context(), fmt.Sprint(i), value))
			}
			if took := time.Since(began); took < step.min || took > step.max {
				c.Fatalf("%d writes took %v with %+v, want %v to %v", writes, took, step.limits, step.min, step.max)
			}
		}
	})
}
