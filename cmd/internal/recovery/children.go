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
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// restoreChildren creates the first state of each child that is split off its parent again. That needs
// temporary copies of its ancestors. So it precedes all other copying, and begins with the youngest child.
func (b *builder) restoreChildren(ctx context.Context) error {
	for _, s := range slices.Backward(b.plan.Shards) {
		if s.from == nil || s.from.parent == nil {
			continue
		}
		if err := b.restoreState(ctx, s.from, b.at[s.Shard].Store); err != nil {
			return fmt.Errorf("restore shard %d from %s: %w", s.Shard, s.from.parent.dir().node.Dir, err)
		}
	}
	return nil
}

// restoreState gives a store the first state of a source.
func (b *builder) restoreState(ctx context.Context, s *source, store *fsm.Store) error {
	switch {
	case s.state != nil:
		return b.copyState(ctx, s.state, s.shard, store)
	case s.parent == nil:
		return nil
	}
	if err := b.restoreState(ctx, s.parent, store); err != nil {
		return err
	}
	if err := b.replay(ctx, s.parent, s.start.Index, s.shard, store); err != nil {
		return err
	}
	if s.inherited { // the parent may end before the split
		if err := b.splitOff(store, s.parent.shard, s.shard); err != nil {
			return err
		}
	} else if held, err := store.Holds(s.shard); !held {
		return fmt.Errorf("the log of shard %d does not lead to its split: %w", s.parent.shard, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	b.replays[s.shard], b.replays[s.parent.shard] = b.replays[s.parent.shard], nil
	return store.Drop(s.parent.shard)
}

// replay applies the entries of a source up to an index. Of the children that they split off, only keep gets a state.
func (b *builder) replay(ctx context.Context, from *source, last uint64, keep sharding.Shard, store *fsm.Store) error {
	if from.log == nil {
		return nil
	}
	reached := false
	var failed error // the error of applying, as in copyLog
	damage := from.log.node.ReadLog(func(s sharding.Shard, e *cluster.StoppedEntry) error {
		if s != from.shard || e.Index <= from.start.Index || e.Index > last {
			return nil
		}
		child, _ := splitOf(e.Command)
		if b.replays[s] != nil && child == keep && e.Index < last {
			e.Command = nil // the parent refused this attempt, which a salvaged state may not do
		}
		e.Childless, reached = child != keep, e.Index == last
		failed = b.applyLogged(ctx, store, s, e.Entry)
		return failed
	})
	if failed == nil && !reached {
		return fmt.Errorf("the log of shard %d ends before entry %d: %w", from.shard, last, cmp.Or(damage, io.ErrUnexpectedEOF))
	}
	return failed
}

// splitOff applies the splits that a parent's state lacks, in their order. Only the child keep gets a state.
func (b *builder) splitOff(store *fsm.Store, parent, keep sharding.Shard) error {
	data, err := store.Data(parent)
	if err != nil || data.Position().Index == 0 { // it is lost
		return err
	}
	for child := parent + 1; int(child) < len(b.at); child++ {
		if b.plan.parentOf(child) != parent || slices.ContainsFunc(data.Children(), func(c fsm.Child) bool { return c.Shard == child }) {
			continue
		}
		at := data.Position()
		e := fsm.Entry{Index: at.Index + 1, Term: at.Term, Command: codec.AppendSplit(nil, uint32(child), b.plan.splits[child], nil), Childless: child != keep}
		if err := data.Apply([]fsm.Entry{e})[0].Err; err != nil && !errors.Is(err, kv.ErrInvalid) { // a parent without slots has no keys
			return fmt.Errorf("split shard %d: %w", parent, err)
		}
	}
	return nil
}
