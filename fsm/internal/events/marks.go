package events

import (
	"iter"
	"slices"
	"sort"
)

// bytesPerMark is how much of a log's size allows for one mark. Marks need their own limit, because entries
// without events have them, too.
const bytesPerMark = 128

// Mark says when a leader appended an entry. It also holds for the entries up to the next mark.
type Mark struct {
	Index uint64
	Term  uint64 // the term by whose clock Time was measured; 0 if Time is only that of an earlier entry
	Time  uint64 // the shard time
}

// Marks are sorted by index.
type Marks []Mark

// At returns the mark that holds for an index, which must not precede the first mark.
func (m Marks) At(index uint64) Mark { return m[m.find(index)] }

func (m Marks) find(index uint64) int {
	return sort.Search(len(m), func(i int) bool { return m[i].Index > index }) - 1
}

// Mark records when an entry was appended.
func (b Batch) Mark(m Mark) {
	l := b.log
	if n := len(l.marks); n == 0 || l.marks[n-1].Term != m.Term || l.marks[n-1].Time != m.Time {
		l.marks = append(l.marks, m)
	}
}

// trimMarks drops the marks of dropped events, and the oldest ones if there are too many. The caller holds mu.
func (l *Log) trimMarks(maxBytes int) {
	l.marks = l.marks[max(0, l.marks.find(l.from), len(l.marks)-maxBytes/bytesPerMark-1):]
}

// Since returns the events of all buckets after an index, up to the index to, and their marks. The events are nil
// if some are no longer kept, or if the index is in the future. The marks always cover to.
func (l *Log) Since(after uint64) (events iter.Seq[Event], marks Marks, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	marks = slices.Clip(l.marks) // the writer only appends
	if after < l.from || after > l.to || marks.find(after) < 0 {
		return nil, marks, l.to
	}
	chunks := l.chunksAfter(after)
	return func(yield func(Event) bool) {
		for _, c := range chunks {
			for data := c.data; len(data) > 0; {
				var e Event
				e, data = decode(data)
				if e.Index > after && !yield(e) {
					return
				}
			}
		}
	}, marks, l.to
}
