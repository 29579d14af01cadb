package backup

import "sort"

const (
	// maxStretches bounds a history that no page trims. It covers two minutes of a drifting clock.
	maxStretches = 480
	// quickReading is the widest reading that shows whether a clock has drifted. The tolerance has room for this much drift.
	quickReading = tolerance - maxUncertainty/2
)

// bounds enclose a moment, or an offset: the difference between moments and shard time.
type bounds struct{ earliest, latest Moment }

func (s bounds) overlaps(other bounds) bool {
	return s.earliest <= other.latest && other.earliest <= s.latest
}

func (s bounds) isQuick() bool { return s.latest-s.earliest <= quickReading }

// combine joins two readings of an offset, so that a quick one makes up for a slow one. If they
// disagree, a clock has drifted or jumped, and a change may have any offset between them.
func (s bounds) combine(other bounds) bounds {
	if s.overlaps(other) {
		return bounds{max(s.earliest, other.earliest), min(s.latest, other.latest)}
	}
	return bounds{min(s.earliest, other.earliest), max(s.latest, other.latest)}
}

// stretch is a range of shard time in which the readings of an offset agree.
type stretch struct {
	offset      bounds
	first, last uint64 // the shard times of the first reading, and of the last quick one after it
}

// offsetHistory is the stretches of a term, in order. It has only one, unless a clock has drifted or jumped.
type offsetHistory []stretch

// add records a reading at a shard time, and returns the history, which it changes in place. It discards
// later readings that disagree: answers can arrive out of order, and shard time goes back if the nodes'
// volumes are restored. In a full history, the reading replaces the newest stretch.
func (h offsetHistory) add(offset bounds, now uint64) offsetHistory {
	for ; len(h) > 0; h = h[:len(h)-1] {
		newest := &h[len(h)-1]
		if newest.offset.overlaps(offset) {
			newest.offset = newest.offset.combine(offset)
			if offset.isQuick() {
				newest.last = max(newest.last, now)
			}
			return h
		}
		if newest.first < now && len(h) < maxStretches {
			if newest.last >= now { // the stretch did not last as long as it seemed
				newest.last = newest.first
			}
			break
		}
	}
	return append(h, stretch{offset: offset, first: now, last: now})
}

// contradicts reports whether a reading disagrees with the newest stretch.
func (h offsetHistory) contradicts(offset bounds) bool {
	return len(h) > 0 && !h[len(h)-1].offset.overlaps(offset)
}

// since returns the stretches that are needed to date changes from a shard time on.
func (h offsetHistory) since(shardTime uint64) offsetHistory {
	later := sort.Search(len(h), func(i int) bool { return h[i].first > shardTime })
	return h[max(later-1, 0):]
}

// at returns the offset at a shard time. The history must not be empty.
func (h offsetHistory) at(shardTime uint64) bounds {
	h = h.since(shardTime)
	if len(h) == 1 || shardTime <= h[0].last {
		return h[0].offset
	}
	return h[0].offset.combine(h[1].offset)
}
