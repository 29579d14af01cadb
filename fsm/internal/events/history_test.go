package events

import "testing"

func TestDroppedMarksStillBoundTheTime(t *testing.T) {
	const start, end = 1000, 101_000
	timeAt := func(index uint64) uint64 { return 5 * (index / 2) }
	var l Log
	l.Restart(start, timeAt(start))
	for i := uint64(start + 1); i <= end; i++ {
		b := l.Begin(i)
		b.Mark(Mark{Index: i, Term: 1, Time: timeAt(i)})
		b.Commit(ChunkBytes)
	}
	if l.TimeAt(end/2) != 0 || l.TimeAt(end) != timeAt(end) || len(l.sampled) > 400 {
		t.Fatalf("got the times %d and %d with %d samples, want only the recent time and few samples", l.TimeAt(end/2), l.TimeAt(end), len(l.sampled))
	}
	for i := uint64(start); i <= end; i++ {
		time := timeAt(i)
		if l.Contradicts(i, time) {
			t.Fatalf("index %d: its own time is contradicted", i)
		}
		if off := 10 + (time-timeAt(start))/20; !l.Contradicts(i, time-off) || !l.Contradicts(i, time+off) {
			t.Fatalf("index %d: a time that is off by %d ms is accepted", i, off)
		}
	}
	if l.Contradicts(start-1, 1) || l.Contradicts(end+1, 1) {
		t.Error("an index outside the log is contradicted")
	}
}
