package check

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

// CommitLog holds everything that may have been committed: all entries in any node's log, even
// those that the node does not know to be committed.
type CommitLog struct {
	writes map[[2]string]bool // key and value of each set
	shards map[string]uint32  // the shard of each key
	first  map[uint32]uint64  // the first index in each shard's log
	layout *sharding.Map
}

// NewCommitLog returns an empty log for a cluster whose last map is layout.
func NewCommitLog(layout *sharding.Map) *CommitLog {
	return &CommitLog{layout: layout, writes: make(map[[2]string]bool), shards: make(map[string]uint32), first: make(map[uint32]uint64)}
}

// Resolve returns a history without the sets and swaps that were certainly never committed, and a text with
// their number. The logs of all nodes must have been read.
func (c *CommitLog) Resolve(operations []Operation) ([]Operation, string) {
	out := operations[:0:0]
	unknown := 0
	never := 0
	for _, op := range operations {
		if op.Return == Never {
			unknown++
			if c.lacks(&op) {
				never++
				continue
			}
		}
		out = append(out, op)
	}
	return out, fmt.Sprintf("%d writes of unknown outcome, %d of them in no log", unknown, never)
}

// Read adds the log of a stopped node.
func (c *CommitLog) Read(ctx context.Context, binary, dir string) error {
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

func (c *CommitLog) lines(r io.Reader) error {
	for lines := json.NewDecoder(bufio.NewReader(r)); ; {
		var e entry
		switch err := lines.Decode(&e); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		if g := c.layout.Group(sharding.Shard(e.Shard)); g != nil && e.Index <= g.Born {
			continue // the placeholder of a voter that has skipped a split: the child's log begins after it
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
func (c *CommitLog) lacks(op *Operation) bool {
	const headBytes = 16 // how much of a value the log shows; all values of the task are shorter
	if op.Kind != Set && op.Kind != Swap || len(op.Value) > headBytes {
		return false
	}
	shard, known := c.shards[op.Key]
	return known && c.complete(sharding.Shard(shard)) && !c.writes[[2]string{op.Key, op.Value}]
}

// complete reports whether the logs of all shards in a shard's lane begin with their first entry.
func (c *CommitLog) complete(shard sharding.Shard) bool {
	m := c.layout
	for _, g := range m.ShardsIn(m.Lane(m.LaneOf(m.Group(shard).Range.First))) {
		if first, known := c.first[uint32(g.Shard)]; !known || first > g.Born+1 {
			return false
		}
	}
	return true
}
