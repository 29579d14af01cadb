//go:build unix

package jepsen

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"

	"github.com/manykv/manykv/sharding"
)

// After a run, writes of unknown outcome are looked up in the nodes' logs. A write that is in
// no log was never committed, and is removed from the history, so that the checker cannot
// use it to explain a result. This only works for keys whose lane has only shards with complete logs:
// after a split, a key may have been written in the parent or in the child.

// entry has the fields of a line of `manykv debug log` that are used here.
type entry struct {
	Shard uint32 `json:"shard"`
	Index uint64 `json:"index"`
	Pairs []struct {
		Key   string `json:"key"`
		Value *struct {
			Begins string `json:"begins_hex"` // its first 16 bytes
		} `json:"value"`
	} `json:"pairs"`
}

// commitLog holds everything that may have been committed: all entries in any node's log, even
// those that the node does not know to be committed.
type commitLog struct {
	writes map[[2]string]bool // key and value of each set
	shards map[string]uint32  // the shard of each key
	first  map[uint32]uint64  // the first index in each shard's log
	layout *sharding.Map
}

// lastMap returns the cluster's final map; nil if the run ended early, because the logs may then be incomplete.
func (r *run) lastMap(ctx context.Context) *sharding.Map {
	m, err := r.clients[0].Nodes(ctx)
	if err != nil || r.broken.Load() || still(m) != nil {
		return nil
	}
	return m
}

// resolve returns the history without the sets and swaps that were certainly never
// committed, and a text with their number.
func (r *run) resolve(ctx context.Context, last *sharding.Map, operations []Operation) ([]Operation, string) {
	if last == nil {
		return operations, "writes of unknown outcome were not resolved, because the cluster has not recovered"
	}
	log := &commitLog{layout: last, writes: make(map[[2]string]bool), shards: make(map[string]uint32), first: make(map[uint32]uint64)}
	for _, node := range r.cluster.Nodes {
		if err := log.read(ctx, r.cfg.Program.Path, node.Dir); err != nil {
			return operations, fmt.Sprintf("writes of unknown outcome were not resolved, because the log of %s cannot be read: %v", node.Name, err)
		}
	}
	out, unknown, never := operations[:0:0], 0, 0
	for _, op := range operations {
		if op.Return == Never {
			unknown++
			if log.lacks(&op) {
				never++
				continue
			}
		}
		out = append(out, op)
	}
	return out, fmt.Sprintf("%d writes of unknown outcome, %d of them in no log", unknown, never)
}

// read adds the log of a stopped node.
func (c *commitLog) read(ctx context.Context, binary, dir string) error {
	cmd := exec.CommandContext(ctx, binary, "debug", "log", "--all", "--data-dir", dir)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = c.lines(out)
	if err != nil {
		_, _ = io.Copy(io.Discard, out) // so that the command can exit
	}
	return errors.Join(err, cmd.Wait())
}

func (c *commitLog) lines(r io.Reader) error {
	for lines := json.NewDecoder(bufio.NewReader(r)); ; {
		var e entry
		switch err := lines.Decode(&e); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		if first, known := c.first[e.Shard]; !known || e.Index < first {
			c.first[e.Shard] = e.Index
		}
		for _, p := range e.Pairs {
			c.shards[p.Key] = e.Shard
			if p.Value == nil {
				continue
			}
			head, err := hex.DecodeString(p.Value.Begins)
			if err != nil {
				return err
			}
			c.writes[[2]string{p.Key, string(head)}] = true
		}
	}
}

// lacks reports whether a set or swap was certainly never committed: the logs of its lane are complete and lack it.
func (c *commitLog) lacks(op *Operation) bool {
	const headBytes = 16 // how much of a value the log shows; all values of the task are shorter
	if op.Kind != Set && op.Kind != Swap || len(op.Value) > headBytes {
		return false
	}
	shard, known := c.shards[op.Key]
	return known && c.complete(sharding.Shard(shard)) && !c.writes[[2]string{op.Key, op.Value}]
}

// complete reports whether the logs of all shards in a shard's lane begin with their first entry.
func (c *commitLog) complete(shard sharding.Shard) bool {
	m := c.layout
	for _, g := range m.ShardsIn(m.Lane(m.LaneOf(m.Group(shard).Range.First))) {
		if first, known := c.first[uint32(g.Shard)]; !known || first > g.Born+1 {
			return false
		}
	}
	return true
}
