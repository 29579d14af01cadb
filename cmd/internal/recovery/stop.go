package recovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/manykv/manykv/sharding"
)

// If a bug makes a committed entry end every node that applies it, the operator can stop a shard before that
// entry. All later entries of the shard are left out too, because they may depend on it.
//
// A stopped shard's source is chosen as usual, except that its first state must precede the entry. Only then is
// it cut: whole logs must be compared to tell which one has the committed entries.
//
// A child that was split off at or after the stop is stopped too. Its entries continue its parent's indexes, so
// the same index excludes them all, and it gets the pairs that its parent had at the stop.

// precedesStop reports whether an entry of a shard may be used.
func (p *Plan) precedesStop(s sharding.Shard, index uint64) bool {
	stop, stopped := p.stops[s]
	return !stopped || index < stop
}

// cut returns a source without the entries from its shard's stop on.
func (p *Plan) cut(s *source) *source {
	if p.precedesStop(s.shard, s.last.Index) {
		return s
	}
	short := *s
	short.uncut, short.last = s, s.run.beforeStop
	if p.precedesStop(s.shard, s.start.Index+1) {
		return &short
	}
	short.log = nil
	short.run = nil
	short.last = s.start
	return &short
}

// forgetStoppedSplit forgets the youngest shard if only a split that is left out would create it. That split may
// be the very entry that cannot be applied.
func (p *Plan) forgetStoppedSplit() {
	child := sharding.Shard(p.first.LaneCount() + len(p.splits))
	stopped := false
	for _, d := range p.found {
		if r := d.replicas[child]; r.newest().Index > 0 || r.unreadable != nil {
			return
		}
		for s, r := range d.replicas {
			splitEntries := r.splitEntries(child)
			if slices.Contains(r.children, child) || len(splitEntries) > 0 && p.precedesStop(sharding.Shard(s), splitEntries[0].Index) {
				return
			}
			stopped = stopped || len(splitEntries) > 0
		}
	}
	if stopped {
		delete(p.splits, child)
	}
}

// splitEntries returns the entries of the log that may split off a child.
func (r *replica) splitEntries(child sharding.Shard) (found []Entry) {
	for _, run := range r.runs {
		for _, b := range run.splitEntries {
			if b.child == child {
				found = append(found, b.Entry)
			}
		}
	}
	return found
}

// checkStoppedShards returns an error if a stop names a shard that does not exist.
func (p *Plan) checkStoppedShards() error {
	for _, s := range slices.Sorted(maps.Keys(p.stops)) {
		if int(s) > len(p.first.Groups) {
			return fmt.Errorf("cannot stop shard %d: the cluster has shards 0 to %d", s, len(p.first.Groups))
		}
	}
	return nil
}

// chooseStopped is choose for a plan that may have stops. The shard's parent must have its source.
func (p *Plan) chooseStopped(s sharding.Shard) (*source, error) {
	if p.splitOffAfterStop(s) {
		p.stops[s] = p.stops[p.parentOf(s)]
		return p.choose(s), nil
	}
	from := p.choose(s)
	if _, stopped := p.stops[s]; !stopped {
		return from, nil
	}
	return from, p.checkStop(s, from)
}

// splitOffAfterStop reports whether a shard was split off by an entry that is left out.
func (p *Plan) splitOffAfterStop(child sharding.Shard) bool {
	parent := p.parentOf(child)
	stop, stopped := p.stops[parent]
	if parent == sharding.Meta || !stopped {
		return false
	}
	from := p.Shards[parent].from
	if from == nil || from.state != nil && slices.Contains(from.state.replicas[parent].children, child) {
		return false
	}
	// The parent may have refused the attempts before the stop.
	return len(from.splitEntries(child)) == 0 || slices.ContainsFunc(p.found, func(d *directory) bool {
		stored := d.replicas[child].stored
		return stored.FromSplit && stored.Snapshot.Index >= stop
	})
}

// checkStop returns an error unless a source, which may be nil, ends right before its shard's stop. Anything older
// would lose writes that the operator has not agreed to lose.
func (p *Plan) checkStop(s sharding.Shard, from *source) error {
	stop, newest := p.stops[s], uint64(0)
	var applied []string
	for _, d := range p.found {
		r := d.replicas[s]
		newest = max(newest, r.newest().Index)
		if r.applied.Index >= stop {
			applied = append(applied, d.node.Dir)
		}
	}
	usable := from != nil && !from.inherited
	if newest < stop {
		return fmt.Errorf("cannot stop shard %d before entry %d: its last entry in these directories is %d", s, stop, newest)
	}
	if usable && from.last.Index == stop-1 {
		return nil
	}
	reason := "no directory has a readable state and all entries up to there"
	if len(applied) > 0 {
		reason = fmt.Sprintf("the store in %s has already applied that entry, which cannot be undone, and no older state and log lead up to it", strings.Join(applied, ", "))
	}
	advice := "Add the directory of another node or an older copy, or restore a backup"
	if usable {
		advice += fmt.Sprintf(". These directories can only stop it before entry %d or earlier", from.last.Index+1)
	}
	return fmt.Errorf("cannot stop shard %d before entry %d: %s. %s", s, stop, reason, advice)
}
