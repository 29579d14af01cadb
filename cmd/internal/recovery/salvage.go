package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/sharding"
)

// On request, a damaged state of a data shard can be the first state of a source (fsm.Salvage). An intact
// source wins if it is as recent. An older one loses, because it has values that were overwritten since.

// Salvaged describes what a shard loses because its state is damaged.
type Salvaged struct {
	fsm.SalvageCount // before the log is applied
	// Buckets names those that may lose pairs, as far as the meta group is readable.
	Buckets []string `json:"buckets"`
	// Current means that the shard would be complete without this damage.
	Current bool `json:"current"`
	// LeftOut is the number of writes in the log that depend on lost data, and whose keys are removed. Build sets it.
	LeftOut uint64 `json:"-"`
}

// salvagedState is what is left of a replica's unreadable state.
type salvagedState struct {
	*fsm.Salvage
	shard sharding.Shard
	count fsm.SalvageCount // the counts for the slots that the shard has in the new cluster
}

// salvage makes a replica's state usable if it is unreadable, but parts of it can be trusted.
func (p *Plan) salvage(ctx context.Context, d *directory, s sharding.Shard) error {
	r := d.replicas[s]
	if !p.salvaging || r.unreadable == nil || s == sharding.Meta {
		return nil
	}
	stored, _ := d.node.Replica(s)          // an error is about the state
	if stored.Joining || len(p.stops) > 0 { // a state at an unknown position may be from an earlier replica, or past a stop
		stored.Snapshot = fsm.Position{}
	}
	slots := p.first.Group(s).Range
	state, err := d.node.Store.Salvage(ctx, s, stored.Snapshot, slots)
	if errors.Is(err, fsm.ErrUnsalvageable) {
		r.unreadable = fmt.Errorf("%s; %w", fsm.DescribeDamage(r.unreadable), err)
		return nil
	}
	if err != nil {
		return err
	}
	if at := state.Position(); at.Index != r.applied.Index {
		r.applied = Entry{Index: at.Index, Term: at.Term}
	}
	r.slots = state.Slots().Slots()
	r.children = nil // their rows may be lost
	for child, first := range p.splits {
		if p.parentOf(child) == s && !state.Slots().Contains(first) {
			r.children = append(r.children, child)
		}
	}
	if r.bytes == 0 {
		r.bytes = int64(state.TableBytes())
	}
	r.salvaged = &salvagedState{Salvage: state, shard: s}
	r.salvaged.count, err = state.Count(ctx, slots)
	return err
}

// lossy returns the state from which a source, which may be nil, descends if that has lost rows. Otherwise it returns nil.
func (s *source) lossy() *salvagedState {
	switch {
	case s == nil:
		return nil
	case s.state == nil:
		return s.parent.lossy()
	}
	if state := s.state.replicas[s.shard].salvaged; state != nil && !state.Lossless() {
		return state
	}
	return nil
}

// compareLosses puts intact sources first, and then those that lose the least.
func compareLosses(a, b *source) int {
	x, y := a.lossy(), b.lossy()
	switch {
	case x == y:
		return 0
	case x == nil:
		return -1
	case y == nil:
		return 1
	}
	return cmp.Or(
		cmp.Compare(x.count.UncountedBytes, y.count.UncountedBytes),
		cmp.Compare(x.count.Withheld+x.count.Unreadable, y.count.Withheld+y.count.Unreadable),
	)
}

// describeSalvaged adds to each salvaged shard what it loses.
func (p *Plan) describeSalvaged(ctx context.Context) (err error) {
	var names map[uint64]string
	for i := range p.Shards {
		s := &p.Shards[i]
		state := s.from.lossy()
		if state == nil {
			continue
		}
		s.Salvaged = &Salvaged{SalvageCount: state.count, Current: s.Complete, Buckets: []string{}}
		s.Complete = false
		slots := p.first.Group(s.Shard).Range
		if state.shard != s.Shard {
			if s.Salvaged.SalvageCount, err = state.Count(ctx, slots); err != nil {
				return fmt.Errorf("salvage shard %d: %w", s.Shard, err)
			}
		}
		if names == nil {
			names = p.bucketNames(ctx)
		}
		for id, name := range names {
			if state.Affects(id, slots) {
				s.Salvaged.Buckets = append(s.Salvaged.Buckets, name)
			}
		}
		slices.Sort(s.Salvaged.Buckets)
	}
	return nil
}

// Salvageable returns the shards of which Options.Salvage may keep more than this plan does.
func (p *Plan) Salvageable() (shards []sharding.Shard) {
	for i := range p.Shards {
		s := &p.Shards[i]
		if !p.salvaging && s.Shard != sharding.Meta && s.Unreadable > 0 && !s.Complete && s.StopBefore == 0 {
			shards = append(shards, s.Shard)
		}
	}
	return shards
}

// countLeftOut adds to the plan what applying the logs has cost.
func (b *builder) countLeftOut() {
	for i := range b.plan.Shards {
		if s := &b.plan.Shards[i]; s.Salvaged != nil {
			s.Salvaged.LeftOut = b.replays[i].LeftOut(b.plan.first.Group(s.Shard).Range)
		}
	}
}
