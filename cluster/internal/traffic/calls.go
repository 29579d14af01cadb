package traffic

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// CountCall samples the keys that a call of the native protocol has read or written. It skips keys that were refused or
// redirected, and lists.
//
// It first samples the call by its size, and decodes only those that it has chosen. Their keys are then thinned to the
// probability that Count would give them.
func (s *Sampler) CountCall(user string, method byte, request, answer []byte) {
	c := call{s: s, load: s.loadOf(user), access: Access{User: user}}
	c.chance = chance(c.load, len(request)+len(answer))
	if rand.Float64() >= c.chance {
		return
	}
	// The node has served the call, so it is well-formed. Otherwise, there is nothing to count.
	if method == wire.MethodRead {
		_, method, request, _ = wire.DecodeRead(request)
		_, answer, _ = wire.DecodeAge(answer)
	}
	switch method {
	case wire.MethodParts:
		c.parts(request, answer)
	case wire.MethodBatch:
		c.batch(request, answer)
	}
}

// call is a call that was chosen with some probability.
type call struct {
	s      *Sampler
	load   *atomic.Int64
	chance float64
	access Access
}

// count samples a key of a call. It is generic so that only sampled keys are converted.
func count[Key string | []byte](c *call, key Key, valueBytes int) {
	p := min(c.chance, chance(c.load, len(key)+valueBytes))
	if rand.Float64()*c.chance < p {
		c.access.ValueBytes = valueBytes
		c.s.record(c.load, &c.access, string(key), 1/p)
	}
}

// narrow lowers the probability of the call to that for a size, and reports whether it is still chosen. Without it, large
// batches of small values would always be decoded key by key.
func (c *call) narrow(bytes int) bool {
	before := c.chance
	c.chance = min(before, chance(c.load, bytes))
	return rand.Float64()*before < c.chance
}

// answers has the memory for decoded answers. Those that many reads share are large, so most of them are decoded.
var answers = sync.Pool{New: func() any { return new(wire.Answer) }}

// maxPooledParts is the most parts for which an answer keeps memory.
const maxPooledParts = 4096

func recycle(a *wire.Answer) {
	if cap(a.Parts) <= maxPooledParts {
		clear(a.Parts)
		*a = wire.Answer{Parts: a.Parts[:0]}
		answers.Put(a)
	}
}

func (c *call) parts(request, answer []byte) {
	d := wire.NewDecoder(request)
	d.U64() // the epoch
	op := wire.Op(d.U8())
	a := answers.Get().(*wire.Answer)
	defer recycle(a)
	if op == wire.OpList || a.Decode(answer) != nil {
		return
	}
	// No value is larger than its part, so the first step spares most calls the search for their largest value.
	if op.Reads() && (!c.narrow(largestPart(a)) || !c.narrow(largestValue(a))) {
		return
	}
	q, err := wire.DecodeRequest(request)
	if err != nil || len(a.Parts) != len(q.Parts) {
		return
	}
	c.access.BucketID, c.access.Write = q.Bucket, !op.Reads()
	for i := range q.Parts {
		part, served := &q.Parts[i], &a.Parts[i]
		items := wire.ReadItems(served)
		for _, key := range part.Keys[:min(len(part.Keys), items.Count())] { // the caller asks again for the rest
			value, _, _ := items.Next()
			count(c, key, op.ValueBytes(value))
		}
		for j := range min(len(part.Commands), len(served.Results)) {
			if r := &served.Results[j]; r.Outcome == kv.OutcomeApplied || r.Code == kv.CodeConflict {
				countCommand(*c, part.Commands[j])
			}
		}
	}
}

func largestPart(a *wire.Answer) (bytes int) {
	for i := range a.Parts {
		bytes = max(bytes, len(a.Parts[i].Items))
	}
	return bytes
}

func largestValue(a *wire.Answer) (bytes int) {
	for i := range a.Parts {
		items := wire.ReadItems(&a.Parts[i])
		for range items.Count() {
			value, _, _ := items.Next()
			bytes = max(bytes, len(value))
		}
	}
	return bytes
}

// countCommand gets a copy of the call, because each command is narrowed on its own.
func countCommand(c call, command []byte) {
	// The last piece stands for a whole large value.
	kind := codec.KindOf(command)
	if kind == codec.KindPiece || kind != codec.KindLast && kind != codec.KindLastFor && !c.narrow(len(command)) {
		return
	}
	w, err := codec.DecodeWrite(command)
	if err != nil {
		return
	}
	c.access.BucketID = w.Bucket
	for key, value, ok := w.Next(); ok; key, value, ok = w.Next() {
		if w.Piece != nil { // each piece of a change counts its own bytes
			count(&c, key, len(value))
		} else {
			count(&c, key, int(w.Offset)+len(value))
		}
	}
}

func (c *call) batch(request, answer []byte) {
	q, err := wire.DecodeBatchRequest(request)
	if err != nil {
		return
	}
	d := wire.NewDecoder(answer)
	code, _ := wire.DecodeFailure(d)
	c.access.BucketID, c.access.Write = q.Bucket, !q.Op.Reads()
	if q.Op.Reads() {
		for i := 0; i < len(q.Keys) && code == kv.CodeOK; i++ {
			var value []byte
			if d.Bool() && q.Op != wire.OpExists {
				d.U64()
				value = d.Bytes()
			}
			count(c, q.Keys[i], q.Op.ValueBytes(value))
		}
		return
	}
	states := d.Bytes()
	for i := range q.Size() {
		switch applied := code == kv.CodeOK || i < len(states) && wire.State(states[i]) == wire.Applied; {
		case !applied && code != kv.CodeConflict:
		case q.Pairs != nil:
			count(c, q.Pairs[i].Key, len(q.Pairs[i].Value))
		case q.Changes != nil:
			count(c, q.Changes[i].Key, len(q.Changes[i].Value))
		default:
			count(c, q.Keys[i], 0)
		}
	}
}
