package apply

import (
	"encoding/binary"
	"slices"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// Call is what is remembered of a call that the client has not acknowledged.
type Call struct {
	Seq        uint64
	Next       uint64 // number of the next entry, which is also how many were processed
	Inherited  uint64 // how many of these the parent processed before the shard was split off
	PieceBytes uint64 // bytes of an incomplete large value or change that are stored as pieces
	hash       uint64 // hash of that value's key, or of a key of that change
	Answers    []Answer
	keyResults []byte // for each entry that has results of single keys: its number varint · the results string
}

// Answer is the result of consecutive entries of a call. Entries without an answer were applied and
// returned 0.
type Answer struct {
	first, count uint64
	code         kv.Code
	value        uint64
}

// cancelled reports whether one of the call's entries was cancelled. All later ones then have the same answer.
func (c *Call) cancelled() bool {
	return len(c.Answers) > 0 && c.Answers[len(c.Answers)-1].code == kv.CodeNoSpace
}

// remember stores the result of the call's next entry.
func (c *Call) remember(r Result) {
	entry, code := c.Next, kv.CodeOf(r.Err)
	c.Next++
	c.rememberKeys(entry, r.KeyResults)
	if code == kv.CodeOK && r.Value == 0 {
		return
	}
	if n := len(c.Answers); n > 0 {
		last := &c.Answers[n-1]
		if last.first+last.count == entry && last.code == code && last.value == r.Value {
			last.count++
			return
		}
	}
	c.Answers = append(c.Answers, Answer{first: entry, count: 1, code: code, value: r.Value})
}

// Recall returns the stored result of an entry.
func (c *Call) Recall(entry uint64) Result {
	for i := range c.Answers {
		if a := &c.Answers[i]; a.first <= entry && entry < a.first+a.count {
			return Result{Err: a.code.Err(repeatedRefusal), Value: a.value}
		}
	}
	return Result{KeyResults: c.recallKeys(entry)}
}

// repeatedRefusal replaces the text of a refusal, because texts are not stored.
const repeatedRefusal = "the entry was refused the first time"

// rememberKeys stores the results of an entry's keys, if it has any.
func (c *Call) rememberKeys(entry uint64, results []byte) {
	if len(results) > 0 {
		c.keyResults = slices.Grow(c.keyResults, 2*binary.MaxVarintLen32+len(results))
		c.keyResults = codec.AppendBytes(binary.AppendUvarint(c.keyResults, entry), results)
	}
}

// recallKeys returns what rememberKeys has stored for an entry. Those bytes never change.
func (c *Call) recallKeys(entry uint64) []byte {
	for d := codec.NewDecoder(c.keyResults); d.Left() > 0 && d.Err() == nil; {
		if number, results := d.Uvarint(), d.Bytes(); number == entry {
			return results
		}
	}
	return nil
}
