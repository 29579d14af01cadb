package coordinator

import (
	"sync"

	"github.com/manykv/manykv/coordinator/wire"
)

// Reads reuse their memory. Each piece has one owner at a time, and only an owner that knows that nothing else refers
// to a piece recycles it. After any failure, the garbage collector frees the piece instead.
//
// Replies are not written straight from the cache, because a slow client would hold a shard's lock. Calls that share a
// request get copies of their values, so that a slow one does not keep the others' in memory. The requests of writes
// are never reused: their commands stay proposed after the caller has left.

// maxPooledKeys is the most keys, or parts, for which reused state keeps memory.
const maxPooledKeys = 2048

// Buffers holds the results of reads whose caller needs them only briefly, so that later reads can reuse their memory.
// Values are valid until Release, and states until the next read or Release. The zero value is ready for use. Only one
// read may use it at a time.
type Buffers struct {
	states []KeyState
	calls  []*readCall
}

// Release recycles the values. Nothing may refer to them any longer, not even a write that has timed out.
func (b *Buffers) Release() {
	for _, rc := range b.calls {
		rc.recycle()
	}
	clear(b.calls)
	clear(b.states)
	b.calls, b.states = b.calls[:0], b.states[:0]
	if cap(b.states) > maxPooledKeys {
		b.states = nil
	}
}

// newStates returns n zero states. b may be nil.
func (b *Buffers) newStates(n int) []KeyState {
	if b == nil {
		return make([]KeyState, n)
	}
	clear(b.states)
	b.states = zeroed(b.states, n)
	return b.states
}

// readScratch is the memory that a read needs only while it runs.
type readScratch struct {
	division
	pending []int
	known   []uint64    // see recencyTracker
	asked   []wire.Part // the parts of this round's requests
	keys    []string    // the keys of these parts
}

var readScratches = sync.Pool{New: func() any { return new(readScratch) }}

// takeScratch gives the read its memory, with all keys pending.
func (b *readBatch) takeScratch() {
	b.scratch = readScratches.Get().(*readScratch)
	b.pending = zeroed(b.scratch.pending, b.size)
	for i := range b.pending {
		b.pending[i] = i
	}
}

func (b *readBatch) returnScratch() {
	s := b.scratch
	s.pending, b.pending, b.scratch = b.pending, nil, nil
	if b.size <= maxPooledKeys {
		readScratches.Put(s)
	}
}

// finishExchange ends the use of an exchange's memory, after its answer has been merged.
func (b *readBatch) finishExchange(x *exchange) {
	switch {
	case x.err != nil: // the read may have left a shared request, which still needs its keys
		b.scratch.asked, b.scratch.keys = nil, nil
		return
	case x.call == nil:
	case b.buffers != nil && itemBytes(x.answer) > 0:
		b.buffers.calls = append(b.buffers.calls, x.call)
	default:
		x.call.recycle()
	}
	for _, p := range x.read.parts {
		clear(p.Keys)
	}
}
