package cluster_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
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

// The shard needs both of the other voters, so it would refuse new data if one of them counted as missing.
func TestASlowVoterIsNotMissing(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	const size = 256 << 20
	sim.Run(t, 1, nil, func(t *testing.T, s *sim.Seed) {
		inSimDisks(t, s, 1, []int64{size, size, size}, (*diskSim).writeSlowlyBesideAnExhaustedNode)
	})
}

func (x *diskSim) writeSlowlyBesideAnExhaustedNode() {
	const syncTime, roundTrip = 400 * time.Millisecond, 40 * time.Millisecond
	exhausted, ctx := x.nodes[0], x.t.Context()
	bucket, err := x.c.Admin.Bucket(ctx, "first")
	x.c.Must(err)
	x.writeMore(1 << 20)
	exhausted.Stop()
	x.squeeze(exhausted, 7<<20)
	x.start(exhausted)
	for _, d := range x.nodes {
		d.Disk.SlowDown(syncTime)
		d.SlowDown(memnet.Slowdown{Delay: roundTrip / 4, Bandwidth: simBandwidth}) // a round trip passes two links twice
	}
	var writers sync.WaitGroup
	for i := range 8 { // several writes are in flight, so the follower is always syncing
		writers.Go(func() {
			time.Sleep(time.Duration(i) * syncTime / 3)
			for began := time.Now(); time.Since(began) < time.Minute; {
				if err := bucket.Set(ctx, fmt.Sprint("new", i), nil); err != nil {
					x.t.Errorf("a write after %v: %v", time.Since(began), err)
					return
				}
			}
		})
	}
	writers.Wait()
	if state := exhausted.Running().Disk().Status().State; state != coordinator.DiskExhausted {
		x.t.Fatalf("the disk of %s is %s, want it to be exhausted", exhausted, state)
	}
}
