package coordinator

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
)

const (
	// maxSharedAnswerBytes is the size above which the answer to a shared request is refused before it is received.
	maxSharedAnswerBytes = 1 << 20
	// largeReadBytes is the size above which the answer to one read would take too much of that.
	largeReadBytes = maxSharedAnswerBytes / 8
	// largeReadPause is how long the reads of a bucket are sent alone after one was too large.
	largeReadPause = time.Second
)

// sharedAnswer is the transport.Memory for the answer to a shared read, which no single caller can reserve.
type sharedAnswer struct {
	taken  atomic.Int64
	buffer []byte
	items  [][]byte // scratch space for copyOut
}

var sharedAnswers = sync.Pool{New: func() any { return new(sharedAnswer) }}

func (s *sharedAnswer) Take(size int) bool { return s.taken.Add(int64(size)) <= maxSharedAnswerBytes }
func (s *sharedAnswer) Give(size int)      { s.taken.Add(-int64(size)) }
func (s *sharedAnswer) Held() int          { return 0 }

// Buffer returns the memory into which the transport receives the answer.
func (s *sharedAnswer) Buffer(size int) []byte {
	if cap(s.buffer) < size {
		s.buffer = make([]byte, 0, size+size/2) // the next answer may be a little larger
	}
	return s.buffer
}

// copyOut gives the items of one read their own memory. A program may keep a value for long, which must not keep
// those of other callers in memory.
func (s *sharedAnswer) copyOut(parts []wire.PartAnswer) {
	for i := range parts {
		s.items = append(s.items, parts[i].Items)
	}
	own := bytes.Join(s.items, nil)
	for i := range parts {
		size := len(parts[i].Items)
		parts[i].Items, own = own[:size:size], own[size:]
	}
	clear(s.items)
	s.items = s.items[:0]
}

// recycle makes the memory available to another request, after a complete answer.
func (s *sharedAnswer) recycle() {
	s.taken.Store(0)
	sharedAnswers.Put(s)
}

// largeReads remembers in which buckets reads have lately been too large to share, for memory or for the disk. Buckets may share a place, which only
// makes more reads go alone. The zero value is ready for use.
type largeReads struct {
	until [64]atomic.Pointer[time.Time]
}

// note records that a read of a bucket was too large.
func (l *largeReads) note(bucket uint64) {
	until := time.Now().Add(largeReadPause)
	l.until[bucket%uint64(len(l.until))].Store(&until)
}

// recent reports whether a bucket's reads must go alone.
func (l *largeReads) recent(bucket uint64) bool {
	place := &l.until[bucket%uint64(len(l.until))]
	until := place.Load()
	if until != nil && time.Now().After(*until) {
		place.CompareAndSwap(until, nil)
		return false
	}
	return until != nil
}
