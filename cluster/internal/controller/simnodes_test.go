package controller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/sharding"
)

// What the simulation of a large cluster assumes about networks and disks.
const (
	simRoundTrip = time.Millisecond
	simCommit    = 5 * time.Millisecond   // time to commit a log entry
	simSplit     = 200 * time.Millisecond // until a new shard has a leader
	simRate      = 1 << 30                // bytes of snapshots that a node sends in a second
)

// simNodes adds time to a testCluster: calls and commits take some, and a node sends one replica after the
// other. It counts what the leader of the meta group does.
type simNodes struct {
	*testCluster

	// testCluster.mu guards these fields.
	copied  map[sharding.Shard]time.Time  // when the replica that a shard is getting will be complete
	sending map[sharding.NodeID]time.Time // until when a node sends replicas
	leaders map[sharding.Shard]sharding.NodeID
	simCounts
}

// simCounts is what has happened in one phase of the simulation.
type simCounts struct {
	calls, entries, moves, transfers int
	movedBytes                       uint64
}

func (c *simNodes) config() Config {
	cfg := c.testCluster.config()
	cfg.Peers, cfg.Replicas = c, fixedReplica{c}
	return cfg
}

func (c *simNodes) Confirmed(ctx context.Context) (uint64, error) {
	time.Sleep(simRoundTrip)
	return c.testCluster.Confirmed(ctx)
}

func (c *simNodes) Propose(ctx context.Context, commands [][]byte) ([]wire.Result, error) {
	time.Sleep(simCommit)
	results, err := c.testCluster.Propose(ctx, commands)
	c.set(func() {
		c.entries += len(commands)
		for _, g := range c.catalogue.Map().Groups {
			if before := c.leaders[g.Shard]; before != "" && before != g.Replicas[0] {
				c.transfers++
			}
			c.leaders[g.Shard] = g.Replicas[0]
		}
	})
	return results, err
}

func (c *simNodes) Call(ctx context.Context, id sharding.NodeID, method byte, request []byte) ([]byte, error) {
	time.Sleep(simRoundTrip)
	c.set(func() { c.calls++ })
	return c.testCluster.Call(ctx, id, method, request)
}

func (c *simNodes) CallLeader(ctx context.Context, s sharding.Shard, method byte, request []byte) (peer.Reply, error) {
	time.Sleep(simRoundTrip)
	v, err := c.copying(s)
	if err == nil && v.Kind == peer.ReplyDone {
		v, err = c.testCluster.CallLeader(ctx, s, method, request)
	}
	switch {
	case v.Kind != peer.ReplyStep:
	case method == peer.MethodSplit:
		time.Sleep(simSplit / 2) // for each of two steps
	default:
		time.Sleep(2 * simCommit)
	}
	return v, err
}

// copying returns an error if a shard has no majority, and ReplyWait while one of its replicas is being copied.
func (c *simNodes) copying(s sharding.Shard) (peer.Reply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls++
	g := c.catalogue.Map().Group(s)
	running := slices.DeleteFunc(slices.Clone(g.Replicas), func(id sharding.NodeID) bool { return c.nodes[id].silent })
	switch {
	case 2*len(running) <= len(g.Replicas):
		return peer.Reply{}, fmt.Errorf("shard %d has no majority", s)
	case g.Adding == "" || slices.Contains(c.rafts[s], g.Adding):
		delete(c.copied, s)
		return peer.Reply{}, nil
	case c.copied[s].IsZero():
		var bytes uint64
		if s != sharding.Meta {
			bytes = c.bytes(g.Range)
		}
		begins := slices.MaxFunc([]time.Time{time.Now(), c.sending[running[0]]}, time.Time.Compare)
		c.copied[s] = begins.Add(time.Duration(float64(bytes) / simRate * float64(time.Second)))
		c.sending[running[0]] = c.copied[s]
		c.moves++
		c.movedBytes += bytes
	}
	if !time.Now().After(c.copied[s]) {
		return peer.Reply{Kind: peer.ReplyWait, Text: "copying"}, nil
	}
	return peer.Reply{}, nil
}
