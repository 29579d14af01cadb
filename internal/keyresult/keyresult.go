// Package keyresult encodes the results of commands that decide each key on its own. Sessions store these lists, and
// answers carry them. Each result is
//
//	position × 4 + tag, a varint · value varint, if the tag is 0
//
// where the position is that of the key in its call. The concatenation of two lists is a valid list.
package keyresult

import (
	"encoding/binary"
	"errors"
)

// Status says what a shard has done with a key. Those of refusals are also their tags.
type Status uint8

// The statuses.
const (
	Missing  Status = 0 // there is no result yet
	Written  Status = 1
	Mismatch Status = 2 // a swap found another version, or an increment found no number
	Overflow Status = 3 // the sum does not fit into 64 bits
)

const (
	tagValue     = 0 // written, and the value follows
	tagSameValue = 1 // written, with the previous value of the list: all swaps of a command return one version
	tags         = 4
)

// MaxBytes is the maximum size of a result in a batch of up to 2²⁰ keys.
const MaxBytes = 4 + binary.MaxVarintLen64

// Result is the result of one key.
type Result struct {
	Status Status
	Value  uint64 // the new version or the sum, if the key was written
}

// List builds a list. The zero value is empty.
type List struct {
	Bytes    []byte
	previous Result // the last one that has a value
}

// Add appends a result, unless it is missing.
func (l *List) Add(position int, r Result) {
	head := uint64(position) * tags
	switch {
	case r.Status == Missing:
	case r.Status != Written:
		l.Bytes = binary.AppendUvarint(l.Bytes, head+uint64(r.Status))
	case r == l.previous:
		l.Bytes = binary.AppendUvarint(l.Bytes, head+tagSameValue)
	default:
		l.Bytes = binary.AppendUvarint(binary.AppendUvarint(l.Bytes, head+tagValue), r.Value)
		l.previous = r
	}
}

var errMalformed = errors.New("the results of the keys are malformed")

// Decode stores each result of a list at its position.
func Decode(list []byte, into []Result) error {
	var previous Result
	for len(list) > 0 {
		head, n := binary.Uvarint(list)
		if n <= 0 || head/tags >= uint64(len(into)) {
			return errMalformed
		}
		list = list[n:]
		switch head % tags {
		case tagValue:
			value, n := binary.Uvarint(list)
			if n <= 0 {
				return errMalformed
			}
			list, previous = list[n:], Result{Written, value}
			into[head/tags] = previous
		case tagSameValue:
			if previous.Status == Missing {
				return errMalformed
			}
			into[head/tags] = previous
		default:
			into[head/tags] = Result{Status: Status(head % tags)}
		}
	}
	return nil
}
