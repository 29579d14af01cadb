package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/raftlog"
)

const (
	// simRoom is the space for data on the smallest simulated disk.
	simRoom = 40 << 20
	// simOverhead is what a store may take beyond its values: manifests, and deleted values that are not worth a compaction.
	simOverhead = 4 << 20
	// simSlack is the room that deletions leave at least: 4 MiB that a disk must have to spare before it is no longer
	// full, 6 MiB for the journal and its files, and simOverhead.
	simSlack = 10<<20 + simOverhead
	// simBandwidth is so low that other events can happen during a snapshot's transfer.
	simBandwidth = 8 << 20
	// simRecovery is how long nodes may take to free their space after the last fault, in virtual time.
	simRecovery = 3 * time.Minute
)

// TestSimFullDisks fills three disks, some of which are larger than others, and overwrites values on the way. Meanwhile
// nodes restart, are killed, lose their network or a part of their disk. Then keys are deleted, among more faults.
// No node may stop. Each must end with all acknowledged writes, and must have freed the space of the deleted keys.
func TestSimFullDisks(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	sim.Run(t, 1, nil, func(t *testing.T, s *sim.Seed) {
		rng := s.Source("faults")
		var sizes []int64
		for _, extra := range [][]int64{{0, 0, 0}, {0, 0, 0}, {0, 4, 8}, {0, 0, 24}, {0, 24, 24}, {0, 24, 24}}[rng.IntN(6)] {
			sizes = append(sizes, cluster.MinDiskReserveBytes+simRoom+extra<<20)
		}
		inSimDisks(t, s, 1+rng.IntN(3), sizes, func(x *diskSim) {
			x.valueBytes = []int{4 << 10, 32 << 10, 200 << 10}[rng.IntN(3)]
			x.faultEvery = 30 + rng.IntN(100)
			x.fill()
			if rng.IntN(2) == 0 {
				x.heal()
				x.await(simRecovery, x.fullOfGarbage)
			}
			x.faultEvery = 10
			x.deleteEnough()
			x.awaitRecovery()
		})
	})
}

// The smallest disk is exhausted long before the others are full. The deletions follow entries that it has no room for.
func TestAnExhaustedNodeRecoversAfterDeletions(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	sim.Run(t, 1, nil, func(t *testing.T, s *sim.Seed) {
		const small, large = cluster.MinDiskReserveBytes + simRoom/2, cluster.MinDiskReserveBytes + simRoom + 8<<20
		inSimDisks(t, s, 2, []int64{small, large, large}, func(x *diskSim) {
			x.fill()
			time.Sleep(time.Minute)
			n := x.nodes[0].Running()
			if files := n.Store().DiskUse().Files; n.Disk().Status().State != coordinator.DiskExhausted || files < simRoom/2 {
				x.t.Fatalf("n1 should be exhausted, and keep its replicas while newer ones would not fit\n%s", x.describe())
			}
			for _, g := range x.m.Groups {
				if r := n.Replica(g.Shard); !n.InTrouble(r) || !r.Can().Vote || r.Status().Applied == 0 {
					x.t.Fatalf("n1 should have no room to catch up, and keep its replicas while newer ones would not fit\n%s", x.describe())
				}
			}
			x.occupied = simRoom / 2
			x.deleteEnough()
			x.awaitRecovery()
		})
	})
}

// The second node is not even full, but it has no room for a snapshot, or for the shard if it started over.
func TestAnExhaustedNodeStandsInForAVoterThatCannotCatchUp(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	for _, restart := range []bool{false, true} { // after a restart, no replica knows what has been committed
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			sim.Run(t, 1, nil, func(t *testing.T, s *sim.Seed) {
				const size = cluster.MinDiskReserveBytes + simRoom
				inSimDisks(t, s, 1, []int64{size + simRoom, size, size + simRoom}, func(x *diskSim) {
					exhausted, behind, leader := x.nodes[0], x.nodes[1], x.nodes[2]
					behind.Stop()
					x.writeMore(simRoom * 5 / 4)
					x.emptyJournals([]*nodesim.Node{exhausted, leader})
					x.occupy(exhausted, simRoom)
					x.occupy(behind, simRoom*3/4)
					behind.Start()
					if restart {
						for _, d := range x.nodes {
							d.Kill()
						}
						for _, d := range x.nodes {
							d.Start()
						}
					}
					time.Sleep(time.Minute)
					if exhausted.Running().Disk().Status().State != coordinator.DiskExhausted ||
						behind.Running().Disk().Status().State.Full() || !behind.Running().Replica(1).SnapshotTooLarge() {
						x.t.Fatalf("n1 should be exhausted, and n2 should only lack room for its snapshot\n%s", x.describe())
					}
					x.occupied = simRoom / 2
					x.deleteEnough()
					behind.Disk.Occupy(0)
					x.awaitRecovery()
				})
			})
		})
	}
}

// A replica flushes its store before it installs a snapshot, so the snapshot must leave room for
// that.
func TestASnapshotLeavesRoomForAFlush(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	sim.Run(t, 1, nil, func(t *testing.T, s *sim.Seed) {
		const size, manyBytes = cluster.MinDiskReserveBytes + simRoom, 6 << 20
		inSimDisks(t, s, 1, []int64{size, size, size}, func(x *diskSim) {
			x.nodes[0].Stop()
			x.nodes[0].Probe = func(part any) {
				if cfg, ok := part.(*raftlog.Config); ok {
					cfg.Stagger = false // or every flush may come before there are manyBytes
				}
			}
			x.start(x.nodes[0])
			n := x.nodes[0].Running()
			for x.liveBytes() < simRoom/2 || n.DiskUse().Unflushed < manyBytes {
				if !x.write() {
					x.t.Fatalf("a write was refused too early\n%s", x.describe())
				}
			}
			time.Sleep(time.Second)
			freeDisk := func() int64 { return n.Disk().Status().Free + n.Disk().Status().Reserve }
			x.occupy(x.nodes[0], freeDisk()-x.liveBytes())
			stream, err := x.nodes[1].Running().Replica(1).Data().Stream()
			testkit.Must(x.t, err)
			defer stream.Close()
			staged := make(chan error)
			go func() {
				_, err := n.Store().Stage(1, stream)
				staged <- err
			}()
			time.Sleep(time.Second) // it now waits for room
			if free, unflushed := freeDisk(), n.DiskUse().Unflushed; free < unflushed || unflushed == 0 {
				x.t.Errorf("%d bytes are free, and a flush needs %d", free, unflushed)
			}
			if err := <-staged; !errors.Is(err, fsm.ErrNoRoom) {
				x.t.Errorf("the staging ended with %v, want no room", err)
			}
		})
	})
}

// A follower without room refuses each snapshot, and one that is cut off never asks for the rest of its own.
func TestFollowersDoNotKeepOthersFromFreeingSpace(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	for name, hinder := range map[string]func(x *diskSim){
		"exhausted": func(x *diskSim) {
			x.occupy(x.nodes[0], simRoom+16<<20)
			x.fill()
		},
		"cut off during a transfer": func(x *diskSim) {
			x.nodes[0].Stop()
			x.fill()
			x.interruptTransfer(x.nodes[0])
		},
		"cut off during a transfer from a low disk": func(x *diskSim) {
			x.nodes[0].Stop()
			x.fillAlmost()
			x.interruptTransfer(x.nodes[0])
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, 1, nil, func(t *testing.T, s *sim.Seed) {
				const size = cluster.MinDiskReserveBytes + simRoom
				inSimDisks(t, s, 1, []int64{size, size, size}, func(x *diskSim) {
					hinder(x)
					x.occupied = simRoom / 2
					x.deleteEnough()
					x.await(time.Minute, func() string { return x.unrecovered(x.nodes[1:]) + x.unfreed(x.nodes[1:]) })
				})
			})
		})
	}
}

// The store has nothing to compact, so only a replica can make room.
func TestAStartWithoutRoomDropsOnlyAReplaceableReplica(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	sim.Run(t, 1, nil, func(t *testing.T, s *sim.Seed) {
		const size, free = cluster.MinDiskReserveBytes + simRoom, 1 << 20
		inSimDisks(t, s, 1, []int64{size, size, size}, func(x *diskSim) {
			x.write()
			x.awaitRecovery()
			full, peer := x.nodes[0], x.nodes[1]
			startsOver := func() bool {
				full.Stop()
				x.squeeze(full, free)
				defer full.Disk.Occupy(0)
				x.start(full)
				return len(full.Logged("replica dropped")) > 0
			}
			peer.Stop()
			if startsOver() {
				x.t.Fatalf("n1 has dropped its replica without a majority\n%s", x.describe())
			}
			x.start(peer)
			x.awaitRecovery()
			if !startsOver() {
				x.t.Fatalf("n1 has kept its replica\n%s", x.describe())
			}
			x.awaitRecovery()
		})
	})
}
