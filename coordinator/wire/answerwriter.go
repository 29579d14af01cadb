package wire

import (
	"encoding/binary"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/sharding"
)

// AnswerWriter builds an Answer in one buffer, so that values are copied only once, from the store
// into the message.
type AnswerWriter struct {
	// Local, if set, receives the map and the parts, for a caller in this process. The buffer then has only their items.
	Local *Answer

	buf    []byte
	partAt int // offset of the current part
	itemAt int // offset of the length of the current part's items
	items  int // number of items of the current part
}

// NewAnswer returns a writer that has begun an encoded answer.
func NewAnswer(buf []byte, m *sharding.Map, n int) *AnswerWriter {
	w := new(AnswerWriter)
	w.Begin(buf, m, n)
	return w
}

// Begin begins an answer of n parts, and takes over buf. m is nil unless it is newer than the request's map.
func (w *AnswerWriter) Begin(buf []byte, m *sharding.Map, n int) {
	w.buf = buf[:0]
	if w.Local != nil {
		w.Local.Map, w.Local.Parts = m, w.Local.Parts[:0]
		return
	}
	var encoded []byte
	if m != nil {
		encoded = m.Append(nil)
	}
	w.buf = codec.AppendBytes(append(w.buf, Version), encoded)
	w.buf = binary.AppendUvarint(w.buf, uint64(n))
}

// RefuseParts returns the encoded answer of AnswerWriter.Refuse.
func RefuseParts(buf []byte, q *Request, m *sharding.Map, v Verdict) []byte {
	var w AnswerWriter
	w.Refuse(buf, q, m, v)
	return w.Bytes()
}

// Refuse writes an answer that gives every part of a request the same verdict. buf and m are as in Begin.
func (w *AnswerWriter) Refuse(buf []byte, q *Request, m *sharding.Map, v Verdict) {
	w.Begin(buf, m, len(q.Parts))
	for i := range q.Parts {
		w.Part(&PartAnswer{Shard: q.Parts[i].Shard, Verdict: v})
	}
}

// Section returns a writer for later parts of the same answer, which another goroutine may use. Append adds them.
func (w *AnswerWriter) Section() *AnswerWriter {
	if w.Local != nil {
		return &AnswerWriter{Local: new(Answer)}
	}
	return new(AnswerWriter)
}

// Append appends the parts of a section, and recycles its buffer.
func (w *AnswerWriter) Append(section *AnswerWriter) {
	if w.Local != nil {
		w.Local.Parts = append(w.Local.Parts, section.Local.Parts...)
	}
	w.grow(len(section.buf))
	w.buf = append(w.buf, section.buf...)
	memory.Recycle(section.buf)
	section.buf = nil
}

// Part appends a part without items.
func (w *AnswerWriter) Part(p *PartAnswer) {
	w.OpenPart(p)
	w.ClosePart()
}

// OpenPart begins a part with items. For a read, call Missing or Found for the first key and for
// any number of the following ones; for a list, call Page. ClosePart or DropPart ends the part.
func (w *AnswerWriter) OpenPart(p *PartAnswer) {
	w.partAt = len(w.buf)
	w.grow(itemOverhead + len(p.Leader) + len(p.Detail))
	if w.Local != nil {
		w.Local.Parts = append(w.Local.Parts, *p)
	} else {
		w.buf = p.appendHeader(w.buf)
	}
	w.itemAt, w.items = len(w.buf), 0
	w.buf = binary.BigEndian.AppendUint32(w.buf, 0) // placeholder for ClosePart
}

// appendHeader appends what precedes the items of a part.
func (p *PartAnswer) appendHeader(b []byte) []byte {
	b = p.appendVerdict(binary.BigEndian.AppendUint32(b, uint32(p.Shard)))
	b = binary.AppendUvarint(b, uint64(len(p.Results)))
	for i := range p.Results {
		r := &p.Results[i]
		b = append(b, byte(r.Outcome), r.flag(), byte(r.Code))
		b = codec.AppendString(binary.BigEndian.AppendUint64(b, r.Value), r.Detail)
	}
	return b
}

// ClosePart ends a part.
func (w *AnswerWriter) ClosePart() {
	binary.BigEndian.PutUint32(w.buf[w.itemAt:], uint32(len(w.buf)-w.itemAt-4))
	if w.items > 0 {
		binary.BigEndian.PutUint32(w.buf[w.itemAt+4:], uint32(w.items))
	}
}

// DropPart removes the open part.
func (w *AnswerWriter) DropPart() {
	w.buf = w.buf[:w.partAt]
	if w.Local != nil {
		w.Local.Parts = w.Local.Parts[:len(w.Local.Parts)-1]
	}
}

// Missing appends the item of a key that has no value.
func (w *AnswerWriter) Missing() { w.MissingSince(0) }

// MissingSince is Missing for a key that no entry after index has removed. The index must be 0, which means
// unknown, unless the request asks for positions.
func (w *AnswerWriter) MissingSince(index uint64) {
	if index == 0 {
		w.buf = append(w.item(0), itemMissing)
	} else {
		w.buf = binary.BigEndian.AppendUint64(append(w.item(0), itemGone), index)
	}
}

// Position follows the items of a part with the index up to which the shard has applied its log.
func (w *AnswerWriter) Position(index uint64) {
	if w.items > 0 {
		w.buf = binary.BigEndian.AppendUint64(w.buf, index)
	}
}

// Found appends the item of a key that has a value.
func (w *AnswerWriter) Found(stamp uint64, value []byte) {
	b := binary.BigEndian.AppendUint64(append(w.item(len(value)), itemFound), stamp)
	w.buf = append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

// Item appends the item of a key for OpItems.
func (w *AnswerWriter) Item(stamp, ttl uint64, value []byte) {
	b := binary.BigEndian.AppendUint64(append(w.item(len(value)), itemFound), stamp)
	b = binary.AppendUvarint(b, uint64(ttlBytes+len(value)))
	w.buf = append(binary.BigEndian.AppendUint64(b, ttl), value...)
}

// itemOverhead is the most that an item needs beside its value, with the number of items before it and a position after it.
const itemOverhead = 4 + 1 + 8 + binary.MaxVarintLen32 + ttlBytes + 8

// item counts an item, and returns the buffer with room for it. Before the first one it reserves space for their
// number, which ClosePart writes.
func (w *AnswerWriter) item(valueBytes int) []byte {
	w.grow(itemOverhead + valueBytes)
	w.items++
	if w.items == 1 {
		return binary.BigEndian.AppendUint32(w.buf, 0)
	}
	return w.buf
}

// grow makes room for n more bytes. It leaves buffers that are too large for reuse to append, which wastes less.
func (w *AnswerWriter) grow(n int) {
	if need := len(w.buf) + n; need > cap(w.buf) && need <= memory.MaxBuffer {
		w.buf = memory.Move(w.buf, min(max(need, 2*len(w.buf)), memory.MaxBuffer))
	}
}

// Page appends the items of a list.
func (w *AnswerWriter) Page(p *Page, f Filter) { w.buf = AppendPage(w.buf, p, f) }

// Len returns the current size of the answer in bytes.
func (w *AnswerWriter) Len() int { return len(w.buf) }

// Bytes ends the answer, and returns its buffer, to which the items of a Local answer then point. If a large buffer is
// mostly empty, the answer first moves to a smaller one, because budgets count only its length.
func (w *AnswerWriter) Bytes() []byte {
	if size := len(w.buf); cap(w.buf) > max(memory.SmallBytes, 2*size) {
		w.buf = memory.Move(w.buf, size)
	}
	if w.Local != nil {
		d := codec.NewDecoder(w.buf)
		for i := range w.Local.Parts {
			w.Local.Parts[i].Items = d.Take32()
		}
	}
	return w.buf
}
