package events

// After all nodes return to snapshots, a shard reuses indexes for other entries. The shard time at an
// index tells the two histories apart: all replicas agree on it, and another history hardly ever
// reaches the same index in the same millisecond.
//
// Watchers of an idle bucket may resume at an index whose mark has been dropped. For them, the log keeps
// a sample of all marks, which bounds the time. Histories diverge at a restart, so the sample is densest there.
//
// Bounds can miss a history that has advanced at nearly the same pace. But if every unknown time caused a reset, busy
// buckets would reset the watchers of idle ones. Raft's terms would not help, because they repeat after a rollback too.

// sampleSpacing spaces the sampled marks by 1/sampleSpacing of their distance from the restart. A billion
// entries leave about 600 of them.
const sampleSpacing = 32

// sample keeps a mark if it is far enough from the last sampled one. The caller holds mu.
func (l *Log) sample(m Mark) {
	if n := len(l.sampled); n == 0 || m.Index-l.sampled[n-1].Index > (m.Index-l.start)/sampleSpacing {
		l.sampled = append(l.sampled, m)
	}
}

// TimeAt returns the shard time at an index, or 0 if it is unknown.
func (l *Log) TimeAt(index uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.marks.find(index)
	if i < 0 || index > l.to {
		return 0
	}
	return l.marks[i].Time
}

// Contradicts reports whether the log proves that the shard had another time at an index. The time 0
// is unknown, and matches any.
func (l *Log) Contradicts(index, time uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time == 0 || index < l.start || index > l.to {
		return false
	}
	if i := l.marks.find(index); i >= 0 {
		return time != l.marks[i].Time
	}
	i := l.sampled.find(index)
	latest := l.marks[0].Time
	if i+1 < len(l.sampled) {
		latest = min(latest, l.sampled[i+1].Time)
	}
	return time < l.sampled[i].Time || time > latest
}
