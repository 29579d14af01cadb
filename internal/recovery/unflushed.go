package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The child of a split accepts writes before its state is flushed. A node that crashes then leaves the
// child's log without a state. The parent's state and log in the same directory lead to that state, and the
// parent may be such a child itself.

// birth is an entry that splits off a child.
type birth struct {
	child sharding.Shard
	index uint64
}

// childOf returns the child of an entry that is a split, or sharding.Meta.
func childOf(e *fsm.Entry) sharding.Shard {
	if kv.KindOf(e.Command) != kv.KindSplit {
		return sharding.Meta
	}
	child, _, _, err := kv.DecodeSplit(e.Command)
	if err != nil {
		return sharding.Meta
	}
	return sharding.Shard(child)
}

// noteBirth notes a split among the usable entries that follow a shard's state.
func (d *directory) noteBirth(s sharding.Shard, e *cluster.StoppedEntry) {
	if child := childOf(&e.Entry); child > s {
		d.births[birth{child, e.Index}] = s
	}
}

// findParent gives a replica without a state the one with which it was split off, if its log continues
// there. Logs are read in the order of their shards, so the parent's is known.
func (d *directory) findParent(s sharding.Shard) {
	r := d.replicas[s]
	parent, found := d.births[birth{s, r.first - 1}]
	if !found || r.applied.Index > 0 {
		return
	}
	r.parent, r.bytes = parent, d.replicas[parent].bytes
	r.applied = Entry{Index: r.first - 1, Term: 1}
	r.last = r.applied
}

// restoreChildren creates the first state of each child that comes from a log without one. That takes copies of
// its ancestors for a while. So it comes before all other copying, and begins with the youngest child.
func (b *builder) restoreChildren(ctx context.Context) error {
	for _, s := range slices.Backward(b.plan.Shards) {
		if s.from == nil || s.from.replicas[s.Shard].parent == sharding.Meta {
			continue
		}
		if err := b.restoreState(ctx, s.from, s.Shard, b.at[s.Shard].Store); err != nil {
			return fmt.Errorf("restore shard %d from %s: %w", s.Shard, s.from.node.Dir, err)
		}
	}
	return nil
}

// restoreState gives a store the state that a replica's log continues.
func (b *builder) restoreState(ctx context.Context, d *directory, s sharding.Shard, store *fsm.Store) error {
	r := d.replicas[s]
	switch {
	case r.applied.Index == 0:
		return nil
	case r.parent == sharding.Meta:
		return b.copyState(ctx, d, s, store)
	}
	if err := b.restoreState(ctx, d, r.parent, store); err != nil {
		return err
	}
	t := tail{shard: r.parent}
	var failed error // the error of applying, as in copyLog
	damage := d.node.ReadLog(func(of sharding.Shard, e *cluster.StoppedEntry) error {
		if of != r.parent || e.Index <= d.replicas[of].applied.Index || e.Index > r.applied.Index {
			return nil
		}
		e.Childless = childOf(&e.Entry) != s
		if t.add(e.Entry); t.full() || e.Index == r.applied.Index {
			failed = errors.Join(context.Cause(ctx), b.applyTo(store, &t))
		}
		return failed
	})
	if failed != nil {
		return failed
	}
	if born, err := store.Holds(s); !born {
		return fmt.Errorf("the log of shard %d does not lead to its split: %w", r.parent, cmp.Or(err, damage, io.ErrUnexpectedEOF))
	}
	return store.Drop(r.parent)
}
