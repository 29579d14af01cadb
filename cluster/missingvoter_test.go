package cluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/kv"
)

func TestAnExhaustedNodeContinuesWhileAnotherReplicaIsEmpty(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	const size = 256 << 20
	sim.Run(t, 1, nil, func(t *testing.T, s *sim.Seed) {
		inSimDisks(t, s, 1, []int64{size, size, size}, (*diskSim).rebuildBesideAnExhaustedNode)
	})
}

func (x *diskSim) rebuildBesideAnExhaustedNode() {
	empty, exhausted, ctx := x.nodes[2], x.nodes[1], x.t.Context()
	x.writeMore(50 << 20) // a transfer takes 50 s
	x.c.AwaitConverged()
	for _, d := range x.nodes {
		d.Config.TransferRateBytes = cluster.MinTransferRateBytes
	}
	x.emptyJournals(x.nodes)
	x.c.AwaitConverged()
	empty.Stop()
	exhausted.Stop()
	x.squeeze(exhausted, 7<<20)
	x.start(exhausted)
	empty.Disk.Wipe()
	empty.Config.AutoReplace = true
	empty.Start()
	time.Sleep(25 * time.Second)
	bucket, err := x.c.Admin.Bucket(ctx, "first")
	x.c.Must(err)
	x.c.Must(bucket.DeleteMany(ctx, longKeys(1)))
	if err := bucket.Set(ctx, "new", nil); !errors.Is(err, kv.ErrNoSpace) {
		x.t.Errorf("a write that only one replica has room for: got %v, want %v\n%s", err, kv.ErrNoSpace, x.describe())
	}
	x.c.Await("two replicas have room", simRecovery, func() error { return bucket.Set(ctx, "new", nil) })
}
