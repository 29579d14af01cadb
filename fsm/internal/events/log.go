package events

import (
	"encoding/binary"
	"sync"

	"github.com/manykv/manykv/internal/testhook/invariant"
)

// ChunkBytes is the size of the chunks in which events are added and dropped.
const ChunkBytes = 64 << 10

// Kind tells what happened to a pair.
type Kind byte

// The kinds of events.
const (
	Set      Kind = iota
	SetLarge      // the event has only the start of the row
	Deleted
	Expired  // deleted because it had expired
	Replaced // like SetLarge, but its own entry changes the pair again
)

// Event is a change of a pair. It is encoded as
//
//	index u64 · bucket u64 · kind u8 · key's length u32 · row's length u32 · key · row
type Event struct {
	Index    uint64 // the entry that made the change
	Bucket   uint64
	Kind     Kind
	Key, Row []byte
}

// HeadBytes is the size of an encoded event without its key and row.
const HeadBytes = 8 + 8 + 1 + 4 + 4

func (e *Event) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, e.Index)
	b = append(binary.BigEndian.AppendUint64(b, e.Bucket), byte(e.Kind))
	b = binary.BigEndian.AppendUint32(b, uint32(len(e.Key)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(e.Row)))
	return append(append(b, e.Key...), e.Row...)
}

// decode returns the first event in b, which points into b.
func decode(b []byte) (e Event, rest []byte) {
	e = Event{Index: binary.BigEndian.Uint64(b), Bucket: binary.BigEndian.Uint64(b[8:]), Kind: Kind(b[16])}
	e.Key = b[HeadBytes:][:binary.BigEndian.Uint32(b[17:])]
	e.Row = b[HeadBytes+len(e.Key):][:binary.BigEndian.Uint32(b[21:])]
	return e, b[HeadBytes+len(e.Key)+len(e.Row):]
}

// Log has the most recent events of a shard, in the order of their entries. Its zero value is empty.
type Log struct {
	mu       sync.Mutex // guards the fields below, but not the contents of chunks, which are append-only
	chunks   []chunk
	bytes    int    // capacity of all chunks
	from, to uint64 // the log has all events after the index from, up to the index to
	start    uint64 // the index of the last Restart
	marks    Marks
	sampled  Marks // some of the marks since start, including dropped ones: see history.go
	shared   sharedIndex
	// changed has, by bucket modulo bucketSlots, an index after which the bucket has had no events.
	changed [bucketSlots]uint64
}

// bucketSlots bounds the memory for Log.changed. An idle bucket that shares its slot with a busy one
// counts as changed, which is safe. It is prime, so that regularly spaced IDs get different slots.
const bucketSlots = 509

// chunk has encoded events.
type chunk struct {
	last     uint64 // index of its newest event
	data     []byte
	searched bool // a subscriber may still point into data
}

// spareChunks has the memory of dropped chunks that nobody has searched. Without it, every replica would
// allocate as many bytes as it applies, even while nobody watches.
var spareChunks = sync.Pool{New: func() any { return new([ChunkBytes]byte) }}

// newChunk returns an empty chunk with room for an event of a size.
func newChunk(size int) chunk {
	if size > ChunkBytes {
		return chunk{data: make([]byte, 0, size)}
	}
	return chunk{data: spareChunks.Get().(*[ChunkBytes]byte)[:0]}
}

// Sizer finds the most memory that consecutive events add to a log. Its zero value is ready.
type Sizer struct {
	Bytes int
	free  int // the free bytes in the last chunk
}

// Add counts an event whose key and row have a size.
func (s *Sizer) Add(size int) {
	size += HeadBytes
	if size > s.free {
		s.free = max(size, ChunkBytes)
		s.Bytes += s.free
	}
	s.free -= size
}

// drop forgets a chunk's events.
func (c *chunk) drop() {
	if !c.searched && cap(c.data) == ChunkBytes {
		spareChunks.Put((*[ChunkBytes]byte)(c.data[:ChunkBytes]))
	}
	*c = chunk{}
}

// Newest returns the index up to which the log has all events.
func (l *Log) Newest() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.to
}

// Restart drops all events, because the shard's state has been replaced by that of an index and a shard time.
func (l *Log) Restart(at, time uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shared.endAll(l.to)
	l.chunks = nil
	l.bytes = 0
	l.start = at
	l.from = at
	l.to = at
	for i := range l.changed {
		l.changed[i] = at
	}
	l.marks = Marks{{Index: at, Time: time}}
	l.sampled = Marks{l.marks[0]}
}

// WakeAll tells all subscribers that no more events will follow.
func (l *Log) WakeAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shared.endAll(l.to)
}

// Batch adds the events of whole entries. Subscribers see all of them or none.
type Batch struct{ log *Log }

// Begin starts the batch of the entries up to an index. The log is locked until Commit.
func (l *Log) Begin(to uint64) Batch {
	l.mu.Lock()
	if invariant.Enabled && to < l.to {
		invariant.Violated("the events go back from index %d to %d", l.to, to)
	}
	l.to = to
	return Batch{l}
}

// Add copies an event into the log.
func (b Batch) Add(e *Event) {
	l, size := b.log, HeadBytes+len(e.Key)+len(e.Row)
	n := len(l.chunks)
	if invariant.Enabled && (e.Index > l.to || n > 0 && e.Index < l.chunks[n-1].last) {
		invariant.Violated("an event at index %d is out of order, in a batch up to %d", e.Index, l.to)
	}
	if n == 0 || cap(l.chunks[n-1].data)-len(l.chunks[n-1].data) < size {
		l.chunks = append(l.chunks, newChunk(size))
		l.bytes += cap(l.chunks[n].data)
		n++
	}
	c := &l.chunks[n-1]
	begin := len(c.data)
	c.last, c.data = e.Index, e.append(c.data)
	changed := &l.changed[e.Bucket%bucketSlots]
	*changed = max(*changed, e.Index)
	l.shared.add(e.Bucket, e.Index, e.Key, c.data[begin:])
}

// DropBucket tells the subscribers of a bucket that no more events will follow. Call it after the last Add.
func (b Batch) DropBucket(bucket uint64) { b.log.shared.endBucket(bucket, b.log.to) }

// Commit ends the batch, and drops the oldest events until at most maxBytes are left.
func (b Batch) Commit(maxBytes int) {
	l := b.log
	for l.bytes > maxBytes {
		l.dropChunk()
	}
	l.marks = l.marks[max(0, len(l.marks)-maxBytes/bytesPerMark-1):]
	b.CommitAll(maxBytes)
}

// Trim drops the oldest events until at most maxBytes are left.
func (l *Log) Trim(maxBytes int) {
	l.mu.Lock()
	Batch{l}.Commit(maxBytes)
}

// CommitAll is Commit for a caller that bounds the log with DropOldest. maxBytes only limits the
// lists of subscribers.
func (b Batch) CommitAll(maxBytes int) {
	l := b.log
	defer l.mu.Unlock()
	l.shared.tidy()
	if l.shared.bytes > sharedTimes*maxBytes {
		l.shared.endAll(l.to) // the subscribers search all events again
	}
}

// dropChunk drops the oldest chunk and its marks. The caller holds mu.
func (l *Log) dropChunk() {
	l.from = l.chunks[0].last
	l.bytes -= cap(l.chunks[0].data)
	l.chunks[0].drop()
	l.chunks = l.chunks[1:]
	l.marks = l.marks[max(0, l.marks.find(l.from)):]
}
