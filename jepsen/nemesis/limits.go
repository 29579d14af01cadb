//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// The faults in this file meet calls at the documented limits (Nemesis.Burst). No node may stop by itself.

// DiskReserve is the setting disk_reserve_bytes that these faults need, as on a disk of 384 MiB. With the reserve
// of a large disk, any call would fit into a full one. Nodes need it from their first start, because it also
// determines the size of their tables.
const DiskReserve = 48 << 20

const (
	// burstTime limits a whole burst, whose steps have shorter limits. It takes about half a minute, but up to ten
	// minutes with five nodes on two slow cores.
	burstTime = 20 * time.Minute
	// freeTime is how long full disks may take to accept writes after deletions: twice the documented minute.
	freeTime = 2 * time.Minute
	// spareBytes is the free space of a disk before it is filled. Its size does not matter: DiskReserve is fixed.
	spareBytes = 1 << 30
	// fillPause is how long a node may take to measure its disk again.
	fillPause = 600 * time.Millisecond
	// overfillBytes is how much of a disk is occupied beyond its room: too little to exhaust it.
	overfillBytes = DiskReserve / 16
	// earliestCut and latestCut bound the time from the start of a large change to a crash: about as long as
	// the nodes take to apply and flush it.
	earliestCut, latestCut = 20 * time.Millisecond, time.Second
)

// holdForBurst reserves the clients of a burst, and the disks and processes of nodes.
func (j *injection) holdForBurst(nodes []*testbed.Node) error {
	if !j.n.can(needsBurst | needsDisks) { // as the first fault
		return errTaken
	}
	if err := j.hold(burstResource); err != nil {
		return err
	}
	return j.holdNodesWithDisks(nodes...)
}

// whileAlive runs f to its end even if the run ends, but at most for a time, and only until a node exits by itself.
func (j *injection) whileAlive(within time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(j.uncancelled(), within)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		for j.n.deaths() == nil && wait.For(ctx, ask) {
		}
	})
	defer watching.Wait()
	defer cancel()
	return f(ctx)
}

// burst runs a burst. It calls prepare when the data is stored. If crashing is not empty, these nodes then crash
// during the first large change.
func (j *injection) burst(prepare func(context.Context) error, crashing []*testbed.Node) error {
	var crash errgroup.Group
	err := j.whileAlive(burstTime, func(ctx context.Context) error {
		return j.n.Burst(ctx, func() error {
			if err := prepare(ctx); err != nil || len(crashing) == 0 {
				return err
			}
			crash.Go(func() error {
				j.wait(earliestCut, latestCut)
				return j.crash(crashing)
			})
			return nil
		})
	})
	return errors.Join(err, crash.Wait())
}

// crash kills nodes that the injection holds, with or without a power cut, and starts them again.
func (j *injection) crash(nodes []*testbed.Node) error {
	var err error
	if j.rand.IntN(2) == 0 {
		err = j.cutPower(nodes)
	} else {
		j.detail("killed")
		err = testbed.KillNodes(nodes...)
	}
	if err != nil {
		return err
	}
	return testbed.StartNodes(nodes...)
}

// crashAtLimits crashes one or all nodes while they apply a large change.
func (j *injection) crashAtLimits() error {
	nodes := j.n.Nodes
	if j.rand.IntN(3) == 0 {
		nodes = j.some(1)
	}
	if err := j.holdForBurst(nodes); err != nil {
		return err
	}
	return j.burst(func(context.Context) error { return nil }, nodes)
}

func (j *injection) oneFullAtLimits() error { return j.fullAtLimits(j.some(1)) }

func (j *injection) allFullAtLimits() error { return j.fullAtLimits(j.n.Nodes) }

// fullAtLimits runs a burst while the disks of nodes are full. Half of the time, the nodes also crash and must start
// on these disks. After the burst's deletions, every shard must accept writes before the disks get more space.
func (j *injection) fullAtLimits(nodes []*testbed.Node) (err error) {
	if err := j.holdForBurst(nodes); err != nil {
		return err
	}
	defer func() {
		for _, node := range nodes {
			node.Disk.SetOccupied(0)
			err = errors.Join(err, node.Disk.SetLimit(0))
		}
	}()
	var crashing []*testbed.Node
	if j.rand.IntN(2) == 0 {
		crashing = nodes
	}
	var withoutData []*testbed.Node
	fill := func(ctx context.Context) error {
		withoutData = slices.DeleteFunc(slices.Clone(nodes), mayHoldBurst)
		return j.occupy(ctx, nodes)
	}
	if err := j.burst(fill, crashing); err != nil {
		return err
	}
	for _, node := range withoutData { // the deletions cannot free their disks
		node.Disk.SetOccupied(0)
	}
	deleted := time.Now()
	if err := j.whileAlive(freeTime, j.n.Recovered); err != nil {
		return fmt.Errorf("%v after the deletions: %w", time.Since(deleted).Round(time.Second), err)
	}
	j.detail("crash: %v; writes resumed %v after the deletions", crashing != nil, time.Since(deleted).Round(time.Millisecond))
	return nil
}

// mayHoldBurst reports whether a node uses enough space to have the large values of a burst. They are in one shard, so
// some nodes lack them if there are more nodes than replicas.
func mayHoldBurst(node *testbed.Node) bool { return node.Disk.Stats().Used >= kv.MaxTouchedBytes }

// occupy takes the room that nodes report, as another program would, until all report a full disk and their
// shards have leaders. A node that has left the cluster meanwhile does not count.
func (j *injection) occupy(ctx context.Context, nodes []*testbed.Node) error {
	sizes := make([]int64, len(nodes))
	for i, node := range nodes {
		sizes[i] = node.Disk.Stats().Used + spareBytes
		if err := node.Disk.SetLimit(sizes[i]); err != nil {
			return err
		}
	}
	occupied := make([]int64, len(nodes))
	for wait.For(ctx, fillPause) {
		statuses, err := j.n.Admin.Status(ctx)
		full := err == nil
		for _, s := range statuses {
			i := slices.IndexFunc(nodes, func(node *testbed.Node) bool { return node.Name == string(s.Node) })
			switch {
			case i < 0:
			case s.Err != nil || slices.ContainsFunc(s.Status.Shards, leaderless):
				full = false
			case s.Status.Disk.Size > sizes[i]: // it has not measured the smaller disk yet
				full = false
			case !s.Status.Disk.State.Full():
				full = false
				occupied[i] += s.Status.Disk.Room + overfillBytes
				nodes[i].Disk.SetOccupied(occupied[i])
			}
		}
		if full {
			return nil
		}
	}
	return fmt.Errorf("the nodes do not report full disks: %w", context.Cause(ctx))
}

func leaderless(s coordinator.ShardStatus) bool { return s.Leader == "" }
