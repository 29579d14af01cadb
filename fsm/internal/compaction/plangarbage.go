package compaction

import (
	"cmp"
	"slices"
)

const (
	// garbageShare and eagerGarbageShare: FreeGarbage rewrites at most this many bytes for each that it frees.
	garbageShare, eagerGarbageShare = 10, 100
	// minGarbageBytes is too little to be worth a flush.
	minGarbageBytes = 256 << 10
	// maxRanges is how many ranges of a keyspace get tables of their own. Each can add two files to every flush.
	maxRanges = 8
)

// justifies reports whether some garbage is worth rewriting so many bytes.
func (c conditions) justifies(garbage, rewritten int64) bool {
	if c.diskLow {
		return garbage*eagerGarbageShare >= rewritten
	}
	return garbage*garbageShare >= rewritten
}

func (s state) worthAJob(garbage, rewritten int64) bool {
	return garbage >= minGarbageBytes && s.justifies(garbage, rewritten)
}

func (s state) nextForGarbage() (*Job, state) {
	upper := s.upper
	s.upper = nil // any job makes their estimates outdated
	for len(s.keyspaces) > 0 {
		job := s.garbageJob(&s.keyspaces[0])
		s.keyspaces = s.keyspaces[1:]
		if len(job.extents) > 0 {
			return job, s
		}
	}
	// Pebble's estimates find most deletions whose notes a restart has lost.
	tombstones := total(slices.DeleteFunc(slices.Clone(upper), func(t table) bool { return t.garbage == 0 }))
	if !s.worthAJob(tombstones.garbage, s.storeBytes) {
		return nil, s
	}
	return &Job{extents: []extent{tombstones}}, s
}

// garbageJob chooses the ranges of a keyspace that are worth compacting. There may be none.
//
// A small range does not justify a job by itself, however cheap it is to compact: the flush adds a layer to all
// other buckets that are written. So it waits until it has enough garbage for a whole table, or the keyspace has.
func (s state) garbageJob(sp *keyspace) *Job {
	job := &Job{Keyspace: sp.number, needsFlush: true, noted: true}
	keyspaceIsDue := s.worthAJob(sp.garbage, sp.bytes)
	var chosen int64
	for _, e := range s.garbageExtents(sp.parts) {
		if len(job.extents) < maxRanges && (keyspaceIsDue || s.worthAJob(e.garbage, s.tableBytes)) {
			job.extents = append(job.extents, e)
			chosen += e.garbage
		}
	}
	if keyspaceIsDue && chosen < sp.garbage/2 { // it is scattered over many buckets
		job.extents = []extent{sp.extent}
	}
	return job
}

// garbageExtents returns the extents whose garbage justifies rewriting them, beginning with the one that has the most.
// They include neighbouring parts that are too small for tables of their own.
func (s state) garbageExtents(parts []extent) (extents []extent) {
	hasGarbage := func(e extent) bool { return e.garbage > 0 && s.justifies(e.garbage, e.bytes) }
	var current extent
	for len(parts) > 0 {
		var run extent
		dirty := hasGarbage(parts[0])
		for ; len(parts) > 0 && hasGarbage(parts[0]) == dirty; parts = parts[1:] {
			run = run.add(parts[0])
		}
		if dirty || run.bytes < minGarbageBytes {
			current = current.add(run)
		} else {
			extents = append(extents, current)
			current = extent{}
		}
	}
	extents = slices.DeleteFunc(append(extents, current), func(e extent) bool { return !hasGarbage(e) })
	slices.SortStableFunc(extents, func(a, b extent) int { return cmp.Compare(b.garbage, a.garbage) })
	return extents
}
