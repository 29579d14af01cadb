package events

import (
	"iter"
	"slices"
	"sort"
)

// bytesPerMark is how much of a log's size allows for one mark. Marks need their own limit, because entries
// without events have them, too.
const bytesPerMark = 128

const (
	// markBytes is the memory of a mark, including its share of the list's spare capacity.
	markBytes = 32
	// chunkMarks is how many marks DropOldest drops at once.
	chunkMarks = ChunkBytes / markBytes
)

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
		l.sample(m)
	}
}

// Usage returns the memory of events and marks, and the last index that DropOldest would drop.
func (l *Log) Usage() (bytes int, oldest uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.marksAreOldest():
		oldest = l.marks[chunkMarks].Index
	case len(l.chunks) > 0:
		oldest = l.chunks[0].last
	}
	return l.bytes + markBytes*len(l.marks), oldest
}

// DropOldest drops a chunk of events or of marks. It frees memory if the log uses over ChunkBytes.
func (l *Log) DropOldest() {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.marksAreOldest():
		l.marks = l.marks[chunkMarks:]
	case len(l.chunks) > 0:
		l.dropChunk()
	}
}

// marksAreOldest reports whether chunkMarks marks end before the first chunk. The caller holds mu.
func (l *Log) marksAreOldest() bool {
	return len(l.marks) > chunkMarks && (len(l.chunks) == 0 || l.marks[chunkMarks].Index < l.chunks[0].last)
}

// Start returns the index up to which the log has never had events.
func (l *Log) Start() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.start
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
