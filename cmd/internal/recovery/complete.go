package recovery

import (
	"cmp"
	"slices"

	"github.com/manykv/manykv/sharding"
)

// A shard is complete only with this evidence:
//
//   - A majority of its voters are witnesses: their logs have everything that they ever acknowledged. The
//     most recent witness says who the voters are. It could win an election with the votes of the others,
//     so by Raft's rules it has all committed entries.
//   - The source is at least as recent as that witness, and as any entry known to be committed.
//   - The first state of the source is not in doubt.
//   - No directory is known to be out of date, unless a later copy of it is given, too. One old copy suggests
//     that the others are copies as well, and nothing can expose the most recent of them.
//
// Each shard needs its own evidence. A complete parent says nothing about the writes of its child.

// describe returns what is left of a shard that is rebuilt from a source, which may be nil.
func (p *Plan) describe(s sharding.Shard, from *source) Shard {
	all := Shard{Shard: s, from: from}
	if s != sharding.Meta {
		all.Keys = float64(p.first.Group(s).Range.Slots()) / sharding.Slots
	}
	for _, d := range p.found {
		if d.replicas[s].unreadable != nil && (from == nil || from.log != d) {
			all.Unreadable++
		}
	}
	if from == nil {
		return all
	}
	all.From = from.dir().node.Dir
	all.Last = from.last
	all.Bytes = from.bytes
	newest := p.newestWitness(s)
	witnesses := p.witnesses(s, newest)
	all.Replicas, all.Survivors = len(newest.voters), len(witnesses)
	for _, r := range witnesses {
		if r.unreadable == nil && !r.discarded {
			all.Intact++
		}
	}
	if from.doubtful { // even its first state may have values that were never committed
		return all
	}
	all.Committed = p.committed(cmp.Or(from.uncut, from), witnesses, len(newest.voters))
	if all.Committed.Index > from.last.Index {
		all.Committed = from.last
	}
	all.Complete = 2*len(witnesses) > len(newest.voters) && from.has(newest.end()) &&
		!slices.ContainsFunc(p.found, func(d *directory) bool { return d.replicas[s].committed() > from.last.Index })
	return all
}

// witness reports whether the replica's log has all entries that its server has ever acknowledged. That of a
// joining replica may not, because the server may have had a replica before. The state doesn't matter.
func (r *replica) witness() bool { return r.damage == nil && !r.stored.Joining }

// newestWitness returns the witness with the most recent log. If no witness has any entry, it returns the
// most recent other replica, which still tells how many voters there were.
func (p *Plan) newestWitness(s sharding.Shard) *replica {
	witness, other := &replica{}, &replica{}
	for _, d := range p.found {
		switch r := d.replicas[s]; {
		case r.witness() && laterThan(r.end(), witness.end()):
			witness = r
		case !r.witness() && laterThan(r.end(), other.end()):
			other = r
		}
	}
	if witness.end().Index == 0 {
		return &replica{voters: other.voters}
	}
	return witness
}

// witnesses returns the witnesses among a replica's voters, the most recent one first.
func (p *Plan) witnesses(s sharding.Shard, newest *replica) (all []*replica) {
	// One of a child's first voters may not have applied the split yet. Any other voter had entries
	// when it got its vote, so a directory without them is an old copy.
	firstVoters := newest.stored.FromSplit && newest.votersAt == newest.stored.VotersAt
	for _, server := range newest.voters {
		if r := p.witnessOn(server, s); r != nil && (r.end().Index > 0 || firstVoters) {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b *replica) int { return compare(b.end(), a.end()) })
	return all
}

// witnessOn returns a server's most recent replica of a shard, or nil if the server is no witness. If there are
// several copies of its directory, all must be witnesses, because a damaged one may be the latest.
func (p *Plan) witnessOn(server string, s sharding.Shard) (latest *replica) {
	for _, d := range p.found {
		switch r := d.replicas[s]; {
		case d.node.Server != server:
		case !r.witness():
			return nil
		case latest == nil || laterThan(r.end(), latest.end()):
			latest = r
		}
	}
	return latest
}

// committed returns the newest entry of a source that is known to be committed.
func (p *Plan) committed(from *source, witnesses []*replica, voters int) Entry {
	newest := from.start
	for _, d := range p.found {
		applied := d.replicas[from.shard].applied
		if from.has(applied) && (applied.Index > newest.Index || applied.Index == newest.Index && newest.Written.IsZero()) {
			newest = applied
		}
	}
	// Entries of the last term are committed if a majority has got them in that term. A replica that knows a later
	// term may have got them from a later leader, and they can then still be replaced (figure 8 of the Raft paper).
	var ends []Entry
	for _, r := range witnesses {
		if r.end().Term == from.last.Term && r.stored.CurrentTerm <= from.last.Term {
			ends = append(ends, r.end())
		}
	}
	median := voters / 2 // ends begins with the most recent, so a majority has this entry
	if len(ends) > median && ends[median].Index > newest.Index && from.has(ends[median]) {
		return ends[median]
	}
	return newest
}
