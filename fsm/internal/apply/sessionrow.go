package apply

import (
	"encoding/binary"
	"slices"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// The versions of the session row's format. Rows have the second one only if a call has inherited entries,
// and the third one only if a call has results of single keys.
const (
	sessionFormat           = 1
	inheritedSessionFormat  = 2
	keyResultsSessionFormat = 3
)

// Append encodes a session:
//
//	format u8 = 1 to 3 · last u64 · index u64 · acked u64 · count varint · count × call
//	call    seq varint · next varint · inherited varint, from format 2 · pieceBytes varint · hash u64 if pieceBytes > 0 · count varint · count × answer ·
//	        keyResults string, in format 3
//	answer  first varint · count varint · code u8 · value varint
//
// where seq is the difference from the previous call, or from acked, and first is the difference
// from the end of the previous answer.
func (s *Session) Append(dst []byte) []byte {
	format := byte(sessionFormat)
	if slices.ContainsFunc(s.Calls, func(c Call) bool { return c.Inherited > 0 }) {
		format = inheritedSessionFormat
	}
	if s.keyResultBytes() > 0 {
		format = keyResultsSessionFormat
	}
	dst = append(dst, format)
	dst = binary.BigEndian.AppendUint64(dst, s.Last)
	dst = binary.BigEndian.AppendUint64(dst, s.Index)
	dst = binary.BigEndian.AppendUint64(dst, s.Acked)
	dst = binary.AppendUvarint(dst, uint64(len(s.Calls)))
	before := s.Acked
	for i := range s.Calls {
		c := &s.Calls[i]
		dst = binary.AppendUvarint(dst, c.Seq-before)
		dst = binary.AppendUvarint(dst, c.Next)
		if format >= inheritedSessionFormat {
			dst = binary.AppendUvarint(dst, c.Inherited)
		}
		dst = binary.AppendUvarint(dst, c.PieceBytes)
		if c.PieceBytes > 0 {
			dst = binary.BigEndian.AppendUint64(dst, c.hash)
		}
		dst = c.appendAnswers(dst)
		if format == keyResultsSessionFormat {
			dst = codec.AppendBytes(dst, c.keyResults)
		}
		before = c.Seq
	}
	return dst
}

func (c *Call) appendAnswers(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(c.Answers)))
	end := uint64(0)
	for i := range c.Answers {
		a := &c.Answers[i]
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

// DecodeSession reads what Session.Append has encoded.
func DecodeSession(b []byte) (Session, error) {
	format := byte(sessionFormat)
	if len(b) > 0 && (b[0] == inheritedSessionFormat || b[0] == keyResultsSessionFormat) {
		format = b[0]
	}
	d := codec.NewVersioned(b, "session row", format)
	s := Session{Last: d.U64(), Index: d.U64(), Acked: d.U64()}
	n := d.Count(callBytes)
	if n > codec.MaxOpenCalls {
		d.Fail("%d open calls, want at most %d", n, codec.MaxOpenCalls)
		return s, d.Err()
	}
	if n > 0 {
		s.Calls = make([]Call, n)
	}
	ahead := uint64(0) // distance from acked
	for i := range s.Calls {
		c := &s.Calls[i]
		gap := d.Uvarint()
		c.Next = d.Uvarint()
		if format >= inheritedSessionFormat {
			c.Inherited = d.Uvarint()
		}
		c.PieceBytes = d.Uvarint()
		if c.PieceBytes > 0 {
			c.hash = d.U64()
		}
		if gap == 0 || gap > codec.MaxOpenCalls-ahead || s.Acked > s.Acked+ahead+gap {
			d.Fail("call %d of %d is %d after the one before it, all are within %d of %d", i, len(s.Calls), gap, codec.MaxOpenCalls, s.Acked)
		}
		if c.Next == 0 || c.Next > 1<<32 || c.Inherited > c.Next || c.PieceBytes > codec.MaxPiecesBytes {
			d.Fail("a call of %d entries with %d bytes aside", c.Next, c.PieceBytes)
		}
		ahead += gap
		c.Seq = s.Acked + ahead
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

func (c *Call) decodeAnswers(d *codec.Decoder) {
	n := d.Count(answerBytes)
	if n > MaxAnswers {
		d.Fail("%d answers of a call, want at most %d", n, MaxAnswers)
		return
	}
	end := uint64(0)
	for range n {
		a := Answer{first: d.Uvarint(), count: d.Uvarint(), code: kv.Code(d.U8()), value: d.Uvarint()}
		if a.count == 0 || a.first > c.Next-end || a.count > c.Next-end-a.first {
			d.Fail("%d answers after %d others, of %d entries", a.count, a.first, c.Next-end)
			return
		}
		a.first += end
		end = a.first + a.count
		c.Answers = append(c.Answers, a)
	}
}
