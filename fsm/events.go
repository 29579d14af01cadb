package fsm

import (
	"encoding/binary"
	"errors"
	"sync"

	"github.com/manykv/manykv/fsm/internal/rowtable"
)

// The log has commands, but not their effects: a command may be a repeated write, a failed swap or
// an increment. So each replica keeps the changes that its most recent batches made, in memory, for
// watchers. If a watcher needs older ones, it gets ErrEventsGone: it must read the pairs and
// continue from there.
//
// The events of a batch are added after its rows, so whoever has received an event reads that
// change or a later one.

// DefaultEventBytes is the default size of a node's recent events.
const DefaultEventBytes = 16 << 20

const (
	// eventChunk is the size of the chunks in which events are added and dropped.
	eventChunk = 64 << 10
	// largeEvents decides which values are omitted: those of more than 1/largeEvents of the shard's
	// events. They are read when the event is.
	largeEvents = 8
)

// ErrEventsGone means that some events after the given index are no longer kept.
var ErrEventsGone = errors.New("the events are gone")

// Event is a change of a pair.
type Event struct {
	Index   uint64 // of the entry that made the change
	Key     []byte
	Pair    // the current pair; without its value if Large; Found is false if the pair was deleted or has expired
	Large   bool
	Expired bool // it was deleted because it had expired
}

// eventLog has the most recent events of a shard, in the order of the log.
type eventLog struct {
	mu      sync.Mutex // guards the fields below, but not the contents of chunks, which are append-only
	chunks  []eventBlock
	bytes   int
	from    uint64 // has all events after this index,
	to      uint64 // up to this one
	watched sharedIndex
}

// eventBlock has encoded events, each
//
//	index u64 · bucket u64 · flags u8 · key's length u32 · row's length u32 · key · row
//
// where the row is that of the pair, without its value if it is large.
type eventBlock struct {
	last uint64 // index of the newest event in it
	data []byte
}

const (
	eventHead = 8 + 8 + 1 + 4 + 4

	eventDeleted byte = 1
	eventLarge   byte = 2
	eventExpired byte = 3 // deleted because it had expired
)

// restart drops all events, because the rows have been replaced by those of an index.
func (l *eventLog) restart(at uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watched.endAll(l.to)
	l.chunks, l.bytes, l.from, l.to = nil, 0, at, at
}

// add adds the changes of a batch, up to an index. most limits how many bytes are kept.
func (l *eventLog) add(b *rowBatch, to uint64, most int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry, index := 0, uint64(0)
	for i := range b.rows {
		for entry < len(b.entries) && b.entries[entry].row <= i {
			index = b.entries[entry].index
			entry++
		}
		r := &b.rows[i]
		if bucket := binary.BigEndian.Uint64(r.Key[shardBytes:]); bucket != 0 {
			l.append(index, bucket, r, most)
		}
	}
	l.to = to
	for _, dropped := range b.dropped {
		l.watched.endBucket(dropped.bucket, to)
	}
	if l.watched.tidy(); l.watched.bytes > sharedTimes*most {
		l.watched.endAll(to) // the watches search all events again
	}
	for l.bytes > most {
		l.from = l.chunks[0].last
		l.bytes -= cap(l.chunks[0].data)
		l.chunks[0] = eventBlock{}
		l.chunks = l.chunks[1:]
	}
}

func (l *eventLog) append(index, bucket uint64, r *rowtable.Write, most int) {
	key, row, flags := r.Key[pairBytes:], r.Value, byte(0)
	switch {
	case r.Expired:
		flags = eventExpired
	case row == nil:
		flags = eventDeleted
	case len(row) > most/largeEvents:
		flags = eventLarge
		row = row[:min(len(row), versionBytes+expiryBytes)] // may include some bytes of the value, which does no harm
	}
	size := eventHead + len(key) + len(row)
	n := len(l.chunks)
	if n == 0 || cap(l.chunks[n-1].data)-len(l.chunks[n-1].data) < size {
		l.chunks = append(l.chunks, eventBlock{data: make([]byte, 0, max(eventChunk, size))})
		l.bytes += cap(l.chunks[n].data)
		n++
	}
	c := &l.chunks[n-1]
	c.last = index
	b := binary.BigEndian.AppendUint64(c.data, index)
	b = append(binary.BigEndian.AppendUint64(b, bucket), flags)
	b = binary.BigEndian.AppendUint32(b, uint32(len(key)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(row)))
	begin := len(c.data)
	c.data = append(append(b, key...), row...)
	l.watched.add(bucket, index, key, c.data[begin:])
}

// read decodes an event and returns the rest of the block.
func (e *Event) read(b []byte) (bucket uint64, rest []byte, err error) {
	index, bucket, flags := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), b[16]
	key := b[eventHead:][:binary.BigEndian.Uint32(b[17:])]
	row := b[eventHead+len(key):][:binary.BigEndian.Uint32(b[21:])]
	rest = b[eventHead+len(key)+len(row):]
	*e = Event{Index: index, Key: key, Large: flags == eventLarge, Expired: flags == eventExpired}
	if flags != eventDeleted && flags != eventExpired {
		e.Pair, err = splitPair(row)
	}
	if e.Large {
		e.Value = nil
	}
	return bucket, rest, err
}

// FromEvents returns the index after which a new watch starts: it reports all changes that are not
// yet visible.
func (d *Data) FromEvents() uint64 {
	d.events.mu.Lock()
	defer d.events.mu.Unlock()
	return d.events.to
}
