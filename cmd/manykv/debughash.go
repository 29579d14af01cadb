package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// hasher returns the hash of a replica's state.
type hasher interface {
	Hash(ctx context.Context, node sharding.NodeID, shard sharding.Shard) (index, term, hash, rows uint64, err error)
}

// replicaHash is the hash of a replica's state, or why it is unknown.
type replicaHash struct {
	Node sharding.NodeID `json:"node"`
	cluster.ShardHash
	Error string `json:"error,omitempty"`

	err error // the same
}

// compareReplicas prints and compares the hashes of all replicas, or those of one shard.
func compareReplicas(ctx context.Context, t *cli, c *client.Client, only *sharding.Shard) error {
	m, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	var all []replicaHash
	var doubts []error
	for shard := range sharding.Shard(len(m.Groups) + 1) {
		if only != nil && *only != shard {
			continue
		}
		hashes, doubt := compareShard(ctx, c, m.Group(shard), t.conn.timeout)
		if errors.Is(doubt, kv.ErrAccessDenied) {
			return doubt
		}
		all = append(all, hashes...)
		doubts = append(doubts, doubt)
	}
	if only != nil && len(all) == 0 {
		return fmt.Errorf("there is no shard %d, want 0 to %d", *only, len(m.Groups))
	}
	return errors.Join(append(doubts, t.ResultTable(all, replicaRows(all)))...)
}

func replicaRows(all []replicaHash) [][]string {
	rows := [][]string{{"SHARD", "NODE", "INDEX", "TERM", "HASH", "ROWS"}}
	for i := range all {
		row := hashRow(&all[i].ShardHash)
		if all[i].Error != "" {
			row = []string{row[0], "-", "-", all[i].Error, "-"}
		}
		rows = append(rows, slices.Insert(row, 1, string(all[i].Node)))
	}
	return rows
}

// compareTries limits the attempts to find the replicas of a shard at the same index,
// which may never happen under constant writes.
const compareTries = 5

// comparePause is long enough for the followers of an idle shard to learn the latest commit
// index: the leader sends it within 0.5 s, plus up to 0.1 s of latency.
const comparePause = 700 * time.Millisecond

// compareShard returns the hashes of a shard's replicas, and an error if they differ or
// cannot be compared.
func compareShard(ctx context.Context, c hasher, g *sharding.Group, timeout time.Duration) (hashes []replicaHash, doubt error) {
	for range compareTries {
		hashes = hashesOf(ctx, c, g, timeout)
		if doubt = judge(hashes); doubt == nil || errors.Is(doubt, errDiffer) || errors.Is(doubt, kv.ErrAccessDenied) {
			break
		}
		if !wait.For(ctx, comparePause) {
			return hashes, context.Cause(ctx)
		}
	}
	return hashes, doubt
}

func hashesOf(ctx context.Context, c hasher, g *sharding.Group, timeout time.Duration) []replicaHash {
	hashes := make([]replicaHash, len(g.Replicas))
	for i, node := range g.Replicas {
		h := &hashes[i]
		h.Node, h.Shard = node, g.Shard
		calling, cancel := context.WithTimeout(ctx, timeout)
		index, term, hash, rows, err := c.Hash(calling, node, g.Shard)
		cancel()
		if err != nil {
			h.Error, h.err = err.Error(), err
			continue
		}
		h.Index, h.Term, h.Hash, h.Rows = index, term, fmt.Sprintf("%016x", hash), rows
	}
	return hashes
}

var errDiffer = errors.New("the replicas differ")

// judge compares the states of replicas: it returns errDiffer if they differ, and another
// error if they cannot be compared.
func judge(hashes []replicaHash) error {
	answered := slices.DeleteFunc(slices.Clone(hashes), func(h replicaHash) bool { return h.Error != "" })
	slices.SortFunc(answered, func(a, b replicaHash) int { return cmp.Compare(a.Index, b.Index) })
	for i := 1; i < len(answered); i++ {
		a, b := &answered[i-1], &answered[i]
		if a.Index == b.Index && a.ShardHash != b.ShardHash {
			return fmt.Errorf("shard %d at entry %d: %w: %s has %s (%d rows, term %d), %s has %s (%d rows, term %d)",
				a.Shard, a.Index, errDiffer, a.Node, a.Hash, a.Rows, a.Term, b.Node, b.Hash, b.Rows, b.Term)
		}
	}
	for _, h := range hashes {
		switch {
		case h.err != nil:
			return fmt.Errorf("shard %d: no hash from %s: %w", h.Shard, h.Node, h.err)
		case h.Index != hashes[0].Index:
			return fmt.Errorf("shard %d: %s is at entry %d, %s at %d: they cannot be compared", h.Shard, h.Node, h.Index, hashes[0].Node, hashes[0].Index)
		}
	}
	return nil
}
