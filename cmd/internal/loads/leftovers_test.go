package loads

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func startCluster(t *testing.T) *client.Client {
	nodes := testcluster.StartSingle(t, cluster.Open, func(int, *cluster.Config) {})
	return nodes.Client(nodes.ClientConfigAt(nodes.Nodes[0].Addr()))
}

func TestAnOldLoadThatGrowsIsSpared(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startCluster(t), t.Context()
		create := func(days time.Duration) *client.Bucket {
			b, err := c.EnsureBucket(ctx, reload.NewName("prices", time.Now().Add(-days*24*time.Hour)), kv.BucketOptions{})
			testkit.Must(t, err)
			return b
		}
		running, _, newest := create(3), create(2), create(1)
		filling, stop := context.WithCancel(ctx)
		var filler sync.WaitGroup
		filler.Go(func() {
			for i := 0; filling.Err() == nil; i++ {
				running.Set(filling, fmt.Sprint(i), nil)
			}
		})
		load, err := Begin(ctx, c, Plan{Target: "prices", Replace: true})
		stop()
		filler.Wait()
		testkit.Must(t, err)
		want := []string{running.Name(), newest.Name(), load.Bucket.Name()}
		if got, err := c.ListBuckets(ctx); err != nil || !slices.Equal(got, want) {
			t.Errorf("got the buckets %q, %v, want %q", got, err, want)
		}
	})
}
