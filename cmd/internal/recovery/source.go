package recovery

import (
	"cmp"
	"slices"

	"github.com/manykv/manykv/sharding"
)

// source is a way to rebuild a shard: a first state, and the entries of one log that follow it. State and
// log may be in different directories, because all replicas apply the same entries.
//
// The first state is on disk, or is the empty state before the first entry, or is split off the shard's
// parent. A child needs its parent if its own state is damaged or was never flushed. The parent may be such
// a child itself.
type source struct {
	shard sharding.Shard

	state  *directory // has the first state on disk, or is nil
	parent *source    // leads to the split that creates the first state, or is nil
	start  Entry      // the newest entry in the first state

	log  *directory // has the entries after start, or is nil
	run  *run       // the part of that log with these entries
	last Entry
	// uncut is the same source with the entries that its shard's stop leaves out, or nil if there are none.
	uncut *source

	// inherited means that nothing of the child's own is used. It gets the pairs that its parent had in
	// its slots, and last is an entry of the parent.
	inherited bool
	// doubtful means that the first state may differ from the one that the lost cluster had.
	doubtful bool

	bytes int64 // estimated size
	slots int   // the number of slots that bytes is for
}

// dir returns the directory that has the newest part of the source.
func (s *source) dir() *directory {
	switch {
	case s.log != nil:
		return s.log
	case s.state != nil:
		return s.state
	}
	return s.parent.dir()
}

// has reports whether a source, which may be nil, is at least as recent as an entry of its shard. If a replica
// has applied the entry, the source then contains it: see continuedIn.
func (s *source) has(e Entry) bool { return s != nil && !s.inherited && !laterThan(e, s.last) }

// splitEntries returns the entries of the source that may split off a child.
func (s *source) splitEntries(child sharding.Shard) (found []Entry) {
	if s.run == nil {
		return nil
	}
	for _, b := range s.run.splitEntries {
		if b.child == child && b.Index > s.start.Index && b.Index <= s.last.Index {
			found = append(found, b.Entry)
		}
	}
	return found
}

// choose returns the most recent source of a shard whose state is readable, or nil if there is none.
// The states of the shard and its ancestors must have been checked.
func (p *Plan) choose(s sharding.Shard) *source {
	if all := p.sources(s); len(all) > 0 {
		return all[0]
	}
	return nil
}

// sources returns the sources of a shard, the most recent one first. Among equally recent ones, it prefers
// the smallest loss to damage, then a replica's own state and log, and then any state on disk.
func (p *Plan) sources(s sharding.Shard) []*source {
	var own, mixed []*source
	parents := p.parentSources(s)
	for _, first := range p.firstStates(s, parents) {
		if first.state != nil {
			own = append(own, first)
		} else if first.parent != nil {
			mixed = append(mixed, first)
		}
		for _, d := range p.found {
			switch longer := p.continuedIn(first, d); {
			case longer == nil:
			case first.state == d:
				own = append(own, longer)
			default:
				mixed = append(mixed, longer)
			}
		}
	}
	all := slices.Concat(own, mixed)
	slices.SortStableFunc(all, func(a, b *source) int { return cmp.Or(compare(b.last, a.last), compareLosses(a, b)) })
	for i := range all {
		all[i] = p.cut(all[i])
	}
	if len(parents) == 0 {
		return all
	}
	heir := p.childOf(parents[0], s, parents[0].last)
	if splitEntries := parents[0].splitEntries(s); len(splitEntries) > 0 {
		heir.last = splitEntries[0]
	}
	heir.inherited, heir.doubtful = true, true
	return append(all, heir)
}

// firstStates returns the states with which a source of a shard can begin.
func (p *Plan) firstStates(s sharding.Shard, parents []*source) (all []*source) {
	for _, d := range p.found {
		if r := d.replicas[s]; r.applied.Index > 0 && (r.unreadable == nil || r.salvaged != nil) && p.precedesStop(s, r.applied.Index) {
			all = append(all, &source{shard: s, state: d, start: r.applied, last: r.applied, bytes: r.bytes, slots: r.slots})
		}
	}
	if p.parentOf(s) == sharding.Meta {
		return append(all, &source{shard: s, slots: sharding.Slots / p.first.LaneCount()})
	}
	if initial := p.firstState(s, parents); initial != nil && p.precedesStop(s, initial.start.Index) {
		all = append(all, initial)
	}
	return all
}

// continuedIn returns a first state with the entries that follow it in a directory's log, or nil if there
// are none. It leaves out entries that would outrank an applied entry although they contradict it.
func (p *Plan) continuedIn(s *source, d *directory) *source {
	r, next := d.replicas[s.shard], s.start.Index+1
	for _, run := range r.runs {
		follows := run.term(s.start.Index) == s.start.Term && run.first < next
		if run.first == next { // its predecessor must be the committed one
			follows = !run.detached || s.state == nil || r.committed() >= s.start.Index
		}
		if !follows || run.term(next) < max(s.start.Term, 1) {
			continue
		}
		if last := p.usableEnd(s, run); last.Index >= next {
			if last.Written.IsZero() && last.Index == run.last().Index { // the run has no client write
				last.Written = s.start.Written
			}
			longer := *s
			longer.log = d
			longer.run = run
			longer.last = last
			longer.bytes = s.bytes + run.bytes
			return &longer
		}
	}
	return nil
}

// usableEnd returns the last entry of a run that may continue a first state. A later term does not prove that a log
// has an applied entry, because the entry may have been committed in a still later term (figure 8 of the Raft paper).
func (p *Plan) usableEnd(first *source, r *run) Entry {
	last := r.last()
	for _, d := range p.found {
		applied := d.replicas[first.shard].applied
		if applied.Index > first.start.Index && laterThan(last, applied) && r.term(applied.Index) != applied.Term {
			last = r.before(applied)
		}
	}
	return last
}

// parentSources returns the sources of a shard's parent that begin before the split, the most recent one first.
func (p *Plan) parentSources(child sharding.Shard) []*source {
	parent := p.parentOf(child)
	if parent == sharding.Meta {
		return nil
	}
	return slices.DeleteFunc(p.sources(parent), func(s *source) bool {
		return s.state != nil && slices.Contains(s.state.replicas[parent].children, child)
	})
}

// firstState returns the state with which a child began, or nil if no source of its parent leads there.
func (p *Plan) firstState(child sharding.Shard, parents []*source) (first *source) {
	for _, parent := range parents {
		for i, split := range parent.splitEntries(child) {
			if !p.beganAt(child, split.Index, i == 0) {
				continue
			}
			s := p.childOf(parent, child, Entry{Index: split.Index, Term: 1, Written: split.Written})
			s.doubtful = parent.doubtful || !p.splitCommitted(parent.shard, child, split)
			if !s.doubtful {
				return s
			}
			if first == nil {
				first = s
			}
		}
	}
	return first
}

// childOf returns a source without entries that is split off a parent.
func (p *Plan) childOf(parent *source, child sharding.Shard, at Entry) *source {
	slots := p.first.Group(child).Range.Slots()
	bytes := parent.bytes * int64(slots) / int64(max(parent.slots, 1))
	return &source{shard: child, parent: parent, start: at, last: at, bytes: bytes, slots: slots}
}

// beganAt reports whether a replica of a child shows that it began with an entry of its parent. A parent may
// refuse a split, and ignores a repeated one. So if the entry is not the first attempt, the beginning of a
// log that may have been trimmed proves nothing.
func (p *Plan) beganAt(child sharding.Shard, index uint64, firstAttempt bool) bool {
	return slices.ContainsFunc(p.found, func(d *directory) bool {
		r := d.replicas[child]
		first, _ := r.bounds()
		return r.splitOffAt(index) || firstAttempt && first == index+1
	})
}

// splitOffAt reports whether the replica was split off by the parent's entry with the given index.
func (r *replica) splitOffAt(index uint64) bool {
	if r.stored.FromSplit {
		return r.stored.Snapshot.Index == index
	}
	first, _ := r.bounds()
	return first == index+1 && !r.runs[0].detached && r.committed() == 0 && r.unreadable == nil // never flushed, so never trimmed
}

// splitCommitted reports whether a split in a parent's log is known to be committed. The index alone is no
// proof: a later leader may have proposed the split at the same index, after other entries. A node that has
// applied the split has the right term in its log.
func (p *Plan) splitCommitted(parent, child sharding.Shard, split Entry) bool {
	return slices.ContainsFunc(p.found, func(d *directory) bool {
		r, c := d.replicas[parent], d.replicas[child]
		applied := r.committed() >= split.Index || c.applied.Index == 0 && c.splitOffAt(split.Index)
		return applied && d.damage == nil && len(r.runs) == 1 && r.runs[0].term(split.Index) == split.Term
	})
}
