package backup

import "sort"

// bounds enclose a moment, or an offset: the difference between moments and shard time.
type bounds struct{ earliest, latest Moment }

func (s bounds) overlaps(other bounds) bool {
	return s.earliest <= other.latest && other.earliest <= s.latest
}

// combine joins two readings of an offset, so that a quick one makes up for a slow one. If they
// disagree, a clock has drifted or jumped, and a change may have any offset between them.
func (s bounds) combine(other bounds) bounds {
	if s.overlaps(other) {
		return bounds{max(s.earliest, other.earliest), min(s.latest, other.latest)}
	}
	return bounds{min(s.earliest, other.earliest), max(s.latest, other.latest)}
}

// reading is an offset that was measured at a shard time.
type reading struct {
	offset bounds
	time   uint64
}

// readings are the offsets of one term, in the order of their times. Readings that agree are combined,
// so there is only one unless a clock has drifted or jumped.
type readings []reading

// with adds a reading, as append does. It replaces later ones that disagree with it, because shard
// time goes back if the nodes' volumes are restored.
func (r readings) with(next reading) readings {
	for ; len(r) > 0; r = r[:len(r)-1] {
		last := &r[len(r)-1]
		if last.offset.overlaps(next.offset) {
			last.offset = last.offset.combine(next.offset)
			return r
		}
		if last.time < next.time {
			break
		}
	}
	return append(r, next)
}

// since drops the readings that are too old to date a change at a shard time or later.
func (r readings) since(time uint64) readings {
	later := sort.Search(len(r), func(i int) bool { return r[i].time > time })
	return r[max(later-1, 0):]
}

// at returns the offset at a shard time, which lies between the readings on either side of it. There
// must be at least one reading.
func (r readings) at(time uint64) bounds {
	r = r.since(time)
	if len(r) == 1 {
		return r[0].offset
	}
	return r[0].offset.combine(r[1].offset)
}
