package main

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/manykv/manykv/sharding"
)

// comparison compares the replicas of all shards. Shards run concurrently if they share no node: a node hashes
// one replica at a time, and would miss the agreed index of another.
type comparison struct {
	done, total atomic.Int64 // shards, for the progress bar

	// Only the goroutine of run uses these.
	doubts  map[sharding.Shard]error             // what compareShard has returned
	running map[sharding.Shard][]sharding.NodeID // the nodes that are hashing each shard
}

type comparedShard struct {
	shard sharding.Shard
	doubt error
}

// run returns an error if it could not try all shards. It reads the map again after each shard, because replicas
// move in the hours that it may take, and a split hands pairs to a new shard.
func (c *comparison) run(ctx context.Context, nodes checkedCluster) error {
	c.doubts = make(map[sharding.Shard]error)
	c.running = make(map[sharding.Shard][]sharding.NodeID)
	results := make(chan comparedShard)
	var m *sharding.Map
	for {
		newer, err := nodes.Nodes(ctx)
		if err == nil {
			m = newer
		}
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		} else if m != nil {
			c.start(ctx, nodes, m, results)
		}
		if len(c.running) == 0 {
			return err
		}
		r := <-results
		delete(c.running, r.shard)
		if ctx.Err() == nil {
			c.doubts[r.shard] = r.doubt
			c.done.Add(1)
		}
	}
}

// start begins to compare the remaining shards whose nodes are free.
func (c *comparison) start(ctx context.Context, nodes hasher, m *sharding.Map, results chan<- comparedShard) {
	c.total.Store(int64(len(m.Groups) + 1))
	for shard := range sharding.Shard(len(m.Groups) + 1) {
		g := m.Group(shard)
		_, done := c.doubts[shard]
		_, running := c.running[shard]
		if done || running || slices.ContainsFunc(g.Replicas, c.isHashing) {
			continue
		}
		c.running[shard] = g.Replicas
		go func() {
			_, doubt := compareShard(ctx, nodes, g, hashTimeout, checkTries)
			results <- comparedShard{shard, doubt}
		}()
	}
}

func (c *comparison) isHashing(node sharding.NodeID) bool {
	for _, nodes := range c.running {
		if slices.Contains(nodes, node) {
			return true
		}
	}
	return false
}
