package wire

import (
	"encoding/binary"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Status is a node's response to one part.
type Status uint8

const (
	// StatusServed means that a read's items follow, or that a write's commands were proposed.
	StatusServed Status = 0
	// StatusNotLeader means that the caller should ask PartAnswer.Leader, or another replica if
	// that is empty.
	StatusNotLeader Status = 1
	// StatusStaleMap means that the request's map is old or the shard is not on this node. The
	// answer contains the newer map.
	StatusStaleMap Status = 2
	// StatusRefused means that the part was refused; PartAnswer.Code says why.
	StatusRefused Status = 3
)

// An Answer is
//
//	version u8 · map bytes (empty unless newer than the request's) · parts
//	part: shard u32 · status u8 · leader string · code u8 · detail string · results · items
//	results (writes): one per command: outcome u8 · flag u8 (1 forgotten, 2 replayed) · code u8 · value u64 · detail string
//	items (reads): length u32 and that many bytes: number u32 · one item for each of the first keys:
//	  0, or 1 · stamp u64 (codec.Stamp) · value (of exists: empty)
//	  with Request.Positions: also 2 · index u64 for a missing key; and position u64 after the last item
//	items (list): length u32 and that many bytes: keys · next u64, and of a count its number, a varint
type Answer struct {
	Map   *sharding.Map // nil unless newer than the request's
	Parts []PartAnswer
}

// PartAnswer is the answer to one part.
type PartAnswer struct {
	Verdict
	Shard   sharding.Shard
	Results []Result // a write's results, one for each command that was proposed; later commands were not
	Items   []byte   // a served read's items: see ItemReader
}

// Result is the outcome of one command that was proposed to Raft. If it was not applied, the codes
// no-such-store, exists, invalid, too-large and conflict mean that the state machine refused it and
// will refuse every copy. With any other code it may be sent again.
type Result struct {
	Outcome   kv.Outcome
	Forgotten bool    // outcome unknown for good: the call is forgotten, or only some shards of a lane have applied it
	Replayed  bool    // the result is that of an earlier command with the same codec.Receipt
	Code      kv.Code // why it was not applied
	Value     uint64  // returned by the state machine: a number or a version
	Detail    string  // the text of an error or, if the command was applied, the results of its keys (package keyresult)
}

// The flags of a Result. Only nodes send receipts, so no client gets flagReplayed.
const flagForgotten, flagReplayed = 1, 2

func (r *Result) flag() byte {
	switch {
	case r.Forgotten:
		return flagForgotten
	case r.Replayed:
		return flagReplayed
	default:
		return 0
	}
}

// DecodeAnswer reads an answer.
func DecodeAnswer(b []byte) (*Answer, error) {
	a := new(Answer)
	return a, a.Decode(b)
}

// Decode replaces a with the answer in b, and reuses the memory of its parts. Their items alias b.
func (a *Answer) Decode(b []byte) (err error) {
	d := NewDecoder(b)
	a.Map = nil
	if m := d.Bytes(); len(m) > 0 {
		if a.Map, err = sharding.DecodeMap(m); err != nil {
			return err
		}
	}
	parts, results := maxParts, maxItems
	a.Parts = resize(a.Parts, countUpTo(d, &parts, 13, "parts"))
	var names nameCache
	for i := range a.Parts {
		p := &a.Parts[i]
		p.Shard = sharding.Shard(d.U32())
		p.Verdict = decodeVerdict(d, &names)
		p.Results = decodeResults(d, &results)
		p.Items = d.Take32()
	}
	return d.Finish()
}

// resize returns n elements, in the memory of s if that is large enough. The caller overwrites them.
func resize[T any](s []T, n int) []T {
	if s == nil || cap(s) < n {
		return make([]T, n)
	}
	return s[:n]
}

// resultBytes is the minimum size of a result on the wire.
const resultBytes = 12

func decodeResults(d *codec.Decoder, allowed *int) []Result {
	n := countUpTo(d, allowed, resultBytes, "results")
	if n == 0 {
		return nil
	}
	results := make([]Result, n)
	for i := range results {
		r := &results[i]
		outcome, flag := kv.Outcome(d.U8()), d.U8()
		*r = Result{Outcome: outcome, Forgotten: flag == flagForgotten, Replayed: flag == flagReplayed}
		r.Code, r.Value, r.Detail = kv.Code(d.U8()), d.U64(), d.String()
		if outcome > kv.OutcomeApplied || flag > flagReplayed || flag != 0 && r.Forgotten != (outcome == kv.OutcomeUnknown) {
			d.Fail("outcome %d, flag %d", outcome, flag)
		}
	}
	return results
}

// The first bytes of items.
const (
	itemMissing = 0
	itemFound   = 1
	itemGone    = 2
)

// ItemReader reads the items of a served read, in the order of its keys.
type ItemReader struct {
	d codec.Decoder
	n int
}

// ReadItems returns a reader of a part's items.
func ReadItems(p *PartAnswer) ItemReader {
	d := codec.NewDecoder(p.Items)
	if len(p.Items) == 0 {
		return ItemReader{*d, 0}
	}
	n := d.U32()
	if uint64(n) > uint64(d.Left()) {
		d.Fail("%d items, %d bytes are left", n, d.Left())
		n = 0
	}
	return ItemReader{*d, int(n)}
}

// Count returns how many of the part's keys have an item: all, only the first few, or none.
func (r *ItemReader) Count() int { return r.n }

// Next returns the next key's value, which aliases the answer, and its stamp. For a missing key, it
// returns the index given to AnswerWriter.MissingSince instead.
func (r *ItemReader) Next() (value []byte, stamp uint64, found bool) {
	switch kind := r.d.U8(); kind {
	case itemMissing:
	case itemFound:
		stamp = r.d.U64()
		return r.d.Bytes(), stamp, true
	case itemGone:
		stamp = r.d.U64()
	default:
		r.d.Fail("an item of kind %d", kind)
	}
	return nil, stamp, false
}

// Position returns the position that follows the last item, or 0. A node that reroutes a part to other
// shards sends none.
func (r *ItemReader) Position() uint64 {
	if r.d.Left() == 0 {
		return 0
	}
	return r.d.U64()
}

// Finish returns an error unless exactly all items were read.
func (r *ItemReader) Finish() error { return r.d.Finish() }

// ttlBytes is the size of the TTL before the value of an item: the remaining time in ms, or 0 if
// the key does not expire. With Request.Positions, it includes a remainder (codec.JoinRemainder).
const ttlBytes = 8

// ValueBytes returns the size of the value in an item of this operation, without the TTL that may precede it.
func (op Op) ValueBytes(item []byte) int {
	if op == OpItems && len(item) >= ttlBytes {
		return len(item) - ttlBytes
	}
	return len(item)
}

// DecodeItem decodes the value that AnswerWriter.Item wrote. If it is too short for a TTL, the key
// does not expire.
func DecodeItem(b []byte, stamp uint64) *kv.Item {
	item := &kv.Item{Value: b}
	item.Version, item.Type = codec.SplitStamp(stamp)
	if len(b) >= ttlBytes {
		ttl, remainder := codec.SplitRemainder(binary.BigEndian.Uint64(b))
		item.Value, item.TTL = b[ttlBytes:], time.Duration(min(ttl, uint64(kv.MaxTTL/time.Millisecond)))*time.Millisecond
		if remainder != 0 {
			item.Deadline = codec.DeadlineNear(time.Now().Add(item.TTL), remainder)
		}
	}
	return item
}
