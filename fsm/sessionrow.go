package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/manykv/manykv/kv"
)

// The versions of the session row's format. Rows have the second one only if a call has inherited entries,
// and the third one only if a call has results of single keys.
const (
	sessionFormat           = 1
	inheritedSessionFormat  = 2
	keyResultsSessionFormat = 3
)

// append encodes a session:
//
//	format u8 = 1 to 3 · last u64 · index u64 · acked u64 · count varint · count × call
//	call    seq varint · next varint · inherited varint, from format 2 · pieceBytes varint · hash u64 if pieceBytes > 0 · count varint · count × answer ·
//	        keyResults string, in format 3
//	answer  first varint · count varint · code u8 · value varint
//
// where seq is the difference from the previous call, or from acked, and first is the difference
// from the end of the previous answer.
func (s *session) append(dst []byte) []byte {
	format := byte(sessionFormat)
	if slices.ContainsFunc(s.calls, func(c call) bool { return c.inherited > 0 }) {
		format = inheritedSessionFormat
	}
	if s.keyResultBytes() > 0 {
		format = keyResultsSessionFormat
	}
	dst = append(dst, format)
	dst = binary.BigEndian.AppendUint64(dst, s.last)
	dst = binary.BigEndian.AppendUint64(dst, s.index)
	dst = binary.BigEndian.AppendUint64(dst, s.acked)
	dst = binary.AppendUvarint(dst, uint64(len(s.calls)))
	before := s.acked
	for i := range s.calls {
		c := &s.calls[i]
		dst = binary.AppendUvarint(dst, c.seq-before)
		dst = binary.AppendUvarint(dst, c.next)
		if format >= inheritedSessionFormat {
			dst = binary.AppendUvarint(dst, c.inherited)
		}
		dst = binary.AppendUvarint(dst, c.pieceBytes)
		if c.pieceBytes > 0 {
			dst = binary.BigEndian.AppendUint64(dst, c.hash)
		}
		dst = c.appendAnswers(dst)
		if format == keyResultsSessionFormat {
			dst = kv.AppendBytes(dst, c.keyResults)
		}
		before = c.seq
	}
	return dst
}

func (c *call) appendAnswers(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(c.answers)))
	end := uint64(0)
	for i := range c.answers {
		a := &c.answers[i]
		dst = binary.AppendUvarint(dst, a.first-end)
		dst = binary.AppendUvarint(dst, a.count)
		dst = append(dst, byte(a.code))
		dst = binary.AppendUvarint(dst, a.value)
		end = a.first + a.count
	}
	return dst
}

const (
	callBytes   = 4 // the minimum size of a call in a row
	answerBytes = 4 // the minimum size of an answer
)

func decodeSession(b []byte) (session, error) {
	format := byte(sessionFormat)
	if len(b) > 0 && (b[0] == inheritedSessionFormat || b[0] == keyResultsSessionFormat) {
		format = b[0]
	}
	d := kv.NewVersioned(b, "session row", format)
	s := session{last: d.U64(), index: d.U64(), acked: d.U64()}
	n := d.Count(callBytes)
	if n > kv.MaxOpenCalls {
		d.Fail("%d open calls, want at most %d", n, kv.MaxOpenCalls)
		return s, d.Err()
	}
	if n > 0 {
		s.calls = make([]call, n)
	}
	ahead := uint64(0) // distance from acked
	for i := range s.calls {
		c := &s.calls[i]
		gap := d.Uvarint()
		c.next = d.Uvarint()
		if format >= inheritedSessionFormat {
			c.inherited = d.Uvarint()
		}
		c.pieceBytes = d.Uvarint()
		if c.pieceBytes > 0 {
			c.hash = d.U64()
		}
		if gap == 0 || gap > kv.MaxOpenCalls-ahead || s.acked > s.acked+ahead+gap {
			d.Fail("call %d of %d is %d after the one before it, all are within %d of %d", i, len(s.calls), gap, kv.MaxOpenCalls, s.acked)
		}
		if c.next == 0 || c.next > 1<<32 || c.inherited > c.next || c.pieceBytes > kv.MaxValueBytes {
			d.Fail("a call of %d entries with %d bytes aside", c.next, c.pieceBytes)
		}
		ahead += gap
		c.seq = s.acked + ahead
		c.decodeAnswers(d)
		if format == keyResultsSessionFormat {
			c.keyResults = append(c.keyResults, d.Bytes()...)
		}
		if d.Err() != nil {
			break
		}
	}
	return s, d.Finish()
}

func (c *call) decodeAnswers(d *kv.Decoder) {
	n := d.Count(answerBytes)
	if n > maxAnswers {
		d.Fail("%d answers of a call, want at most %d", n, maxAnswers)
		return
	}
	end := uint64(0)
	for range n {
		a := answer{first: d.Uvarint(), count: d.Uvarint(), code: kv.Code(d.U8()), value: d.Uvarint()}
		if a.count == 0 || a.first > c.next-end || a.count > c.next-end-a.first {
			d.Fail("%d answers after %d others, of %d entries", a.count, a.first, c.next-end)
			return
		}
		a.first += end
		end = a.first + a.count
		c.answers = append(c.answers, a)
	}
}
