package recovery

import (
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
	all.From, all.Last, all.Bytes = from.dir().node.Dir, from.last, from.bytes
	newest := p.newestWitness(s)
	ends := p.witnesses(s, newest)
	all.Replicas, all.Survivors = len(newest.voters), len(ends)
	if from.doubtful { // even its first state may have values that were never committed
		return all
	}
	all.Committed = p.committed(from, ends, len(newest.voters))
	all.Complete = 2*len(ends) > len(newest.voters) && from.has(newest.end()) &&
		!slices.ContainsFunc(p.found, func(d *directory) bool { return d.replicas[s].committed() > from.last.Index })
	return all
}

// witness reports whether the replica's log has all entries that its server has ever acknowledged. That of a
// newcomer may not, because the server may have had a replica before. The state doesn't matter.
func (r *replica) witness() bool { return r.damage == nil && !r.stored.Newcomer }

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

// witnesses returns where the logs of the witnesses among a replica's voters end, newest first.
func (p *Plan) witnesses(s sharding.Shard, newest *replica) (ends []Entry) {
	// One of a child's first voters may not have applied the split yet. Any other voter had entries
	// when it got its vote, so a directory without them is an old copy.
	firstVoters := newest.stored.Newborn && newest.votersAt == newest.stored.VotersAt
	for _, server := range newest.voters {
		if end, ok := p.endOn(server, s); ok && (end.Index > 0 || firstVoters) {
			ends = append(ends, end)
		}
	}
	slices.SortFunc(ends, func(a, b Entry) int { return compare(b, a) })
	return ends
}

// endOn returns where a server's log of a shard ends, and whether the server is a witness. If there are
// several copies of its directory, all must be witnesses, because a damaged one may be the latest.
func (p *Plan) endOn(server string, s sharding.Shard) (end Entry, witness bool) {
	for _, d := range p.found {
		if d.node.Server != server {
			continue
		}
		r := d.replicas[s]
		if witness = r.witness(); !witness {
			break
		}
		if laterThan(r.end(), end) {
			end = r.end()
		}
	}
	return end, witness
}

// committed returns the newest entry of a source that is known to be committed. ends are those of the witnesses.
func (p *Plan) committed(from *source, ends []Entry, voters int) Entry {
	newest := from.start
	for _, d := range p.found {
		applied := d.replicas[from.shard].applied
		if from.has(applied) && (applied.Index > newest.Index || applied.Index == newest.Index && newest.Written.IsZero()) {
			newest = applied
		}
	}
	// Entries of the last term that a majority has are committed.
	ends = slices.DeleteFunc(slices.Clone(ends), func(end Entry) bool { return end.Term != from.last.Term })
	if most := voters / 2; len(ends) > most && ends[most].Index > newest.Index && from.has(ends[most]) {
		return ends[most]
	}
	return newest
}
