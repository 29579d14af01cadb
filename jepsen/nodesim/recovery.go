package nodesim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Whenever a fault begins or ends, a client with the default settings writes to all shards. The run fails if that takes
// longer than the promised bound, counted from the time since which a quorum could talk.

const (
	// probeKeys is enough for every shard of a simulation to get one.
	probeKeys = 64
	// quorumTick is how often the simulation looks for a quorum while a probe waits.
	quorumTick = 50 * time.Millisecond
)

// noteFault is Notef for the beginning or the end of a fault.
func (c *Cluster) noteFault(format string, args ...any) {
	c.Notef(format, args...)
	c.faulted.Raise()
}

// checkRecoveries probes after each fault, until ctx ends. A later fault ends the probe of an earlier one.
func (c *Cluster) checkRecoveries(ctx context.Context, bucket *client.Bucket) {
	stop := func() {}
	for {
		select {
		case <-c.faulted:
			stop()
			stop = c.startProbe(ctx, bucket)
		case <-ctx.Done():
			stop()
			return
		}
	}
}

func (c *Cluster) startProbe(ctx context.Context, bucket *client.Bucket) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go c.watchBound(ctx)
	go func() {
		defer stop()
		for wait.For(ctx, time.Millisecond) { // the fault takes effect after its note
			if bucket.SetMany(ctx, probePairs(probeKeys)) == nil || !wait.For(ctx, quorumTick) {
				return
			}
		}
	}()
	return stop
}

func probePairs(count int) (pairs []kv.Pair) {
	for i := range count {
		pairs = append(pairs, kv.Pair{Key: fmt.Sprint("probe", i)})
	}
	return pairs
}

// watchBound fails the run unless ctx ends in time.
func (c *Cluster) watchBound(ctx context.Context) {
	since := time.Now()
	var roundTrip, sync time.Duration
	for wait.For(ctx, min(quorumTick+time.Since(since)/8, time.Second)) {
		if !c.quorumCanTalk() {
			since = time.Now().Add(quorumTick)
			wait.For(ctx, quorumTick)
			continue
		}

		roundTrip, sync = max(roundTrip, c.slowestRoundTrip()), max(sync, c.slowestSync())
		bound := check.RecoveryBound(roundTrip, sync)
		if took := time.Since(since); took > bound && ctx.Err() == nil {
			c.Fatalf("no write has succeeded in the %v since a quorum can talk, want at most %v (round trip %v, sync %v)", took, bound, roundTrip, sync)
		}
	}
}

// quorumCanTalk reports whether each shard has a working majority whose nodes all reach each other and the clients.
func (c *Cluster) quorumCanTalk() bool {
	var usable []*Node
	statuses := make(map[*Node]coordinator.NodeStatus)
	for _, n := range c.Nodes() {
		if n.Running() != nil && !n.Disk.isStalled() && !c.net.IsCut(n.host, clientHost) {
			usable, statuses[n] = append(usable, n), n.Status()
		}
	}

	// Each node gathers the others that reach all so far. That may miss a quorum, but never invents one.
	var slots []sharding.Range
	for _, first := range usable {
		connected, seen := []*Node{first}, []coordinator.NodeStatus{statuses[first]}
		for _, n := range usable {
			if n != first && !slices.ContainsFunc(connected, func(other *Node) bool { return c.net.IsCut(n.host, other.host) }) {
				connected, seen = append(connected, n), append(seen, statuses[n])
			}
		}
		slots = append(slots, check.QuorumSlots(seen)...)
	}
	return check.CoverAllSlots(slots)
}

// slowestRoundTrip includes the time that a fault adds to the transfer of a large entry, behind which others may wait.
func (c *Cluster) slowestRoundTrip() (slowest time.Duration) {
	const entryBytes = 256 << 10
	healthy := entryBytes * time.Second / time.Duration(link.Bandwidth)
	for _, a := range c.Nodes() {
		for _, b := range c.Nodes() {
			if a != b {
				slowest = max(slowest, c.net.RoundTrip(a.host, b.host, entryBytes)-healthy)
			}
		}
	}
	return slowest
}

func (c *Cluster) slowestSync() (slowest time.Duration) {
	for _, n := range c.Nodes() {
		if n.Running() != nil {
			slowest = max(slowest, n.Disk.syncDuration())
		}
	}
	return slowest
}
