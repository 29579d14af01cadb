package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/manykv/manykv/cluster/internal/controller"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// This file connects ordered buckets with the node's replicas.

// indexPause is how many times as long as a step took building pauses after it, so that it uses a third of a
// core at most, and less of a busy disk.
const indexPause = 2

// buildIndexes builds the indexes of this node's replicas until ctx ends.
func (n *Node) buildIndexes(ctx context.Context) {
	for {
		began, full := time.Now(), n.disk.Status().State.Full()
		worked, err := n.store.BuildIndexes(full) // listings work without an index
		switch {
		case err != nil: // the store is closed, or has reported its failure
			return
		case worked:
			if !wait.For(ctx, indexPause*time.Since(began)) {
				return
			}
			continue
		case full:
			if !wait.For(ctx, time.Second) {
				return
			}
			continue
		}
		select {
		case <-n.store.IndexesDue():
		case <-ctx.Done():
			return
		}
	}
}

// serveOrder proposes the decisions on ordered buckets that a shard lacks, if this node leads it.
func (n *Node) serveOrder(ctx context.Context, request []byte) ([]byte, error) {
	s, orders, err := controller.DecodeOrderRequest(request)
	if err != nil {
		return nil, err
	}
	r := n.replicas.Get(s)
	if r == nil || r.Data() == nil || !r.Leads() {
		return n.peers.Answer(s, "", peer.ErrNotLeader)
	}
	var commands [][]byte
	for _, o := range orders {
		if r.Data().Order(o.Bucket).Since < o.Since {
			commands = append(commands, fsm.AppendOrder(nil, o))
		}
	}
	return n.peers.Answer(s, "", waitingReplica{r}.apply(ctx, commands...))
}

// apply proposes commands, and returns nil if all of them were applied.
func (r waitingReplica) apply(ctx context.Context, commands ...[]byte) error {
	if len(commands) == 0 {
		return nil
	}
	results, err := r.Propose(ctx, commands)
	if err != nil {
		return err
	}
	for i := range results {
		if results[i].Outcome != kv.OutcomeApplied {
			return errors.New(results[i].Detail)
		}
	}
	if len(results) < len(commands) {
		return peer.ErrNotLeader
	}
	return nil
}

// serveIndexed returns the shards for which this node has the complete index of a bucket.
func (n *Node) serveIndexed(request []byte) ([]byte, error) {
	_, bucket, err := peer.DecodeLeaderRequest(request)
	if err != nil {
		return nil, err
	}
	var shards []sharding.Shard
	for _, r := range n.replicas.All() {
		if d := r.Data(); d != nil && d.Indexed(bucket) {
			shards = append(shards, r.Shard())
		}
	}
	return controller.AppendIndexed(shards), nil
}
