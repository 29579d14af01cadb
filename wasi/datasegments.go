package wasi

// Tools that snapshot an initialized guest, as those for JavaScript do, split its memory into ten thousand data
// segments to leave out the zeroes. For each instance, wazero takes longer to evaluate their addresses than to copy their
// bytes. So neighbouring segments are merged before compilation.

const (
	// manySegments is the number from which segments are merged. Linkers write only a few, which cost nothing.
	manySegments = 100
	// maxSegmentGap is about the longest run of zeroes that is faster to copy than to skip.
	maxSegmentGap = 512
	// fullSegmentBytes is the size from which a merged segment takes no more, so that merging needs little memory.
	fullSegmentBytes = 64 << 10
)

// dataSegment is an active data segment with a constant address.
type dataSegment struct {
	address int64
	data    []byte
}

func (s *dataSegment) end() int64 { return s.address + int64(len(s.data)) }

// mergeSegments returns the body of a data section with the same effect and fewer active segments, about twice as long
// as the original at most. It returns the original unless all segments are active, at constant and ascending addresses, and do
// not overlap: only then is a gap known to have zeroes.
//
// Instructions refer to segments by index, so their number must not change. Empty passive segments fill the list: the
// specification says that active ones are empty too, once the instance exists.
func mergeSegments(body []byte) []byte {
	r := wasmReader{data: body}
	count := r.count()
	if count < manySegments {
		return body
	}
	out := appendU32(make([]byte, 0, len(body)+len(body)/2), uint32(count))
	room := int64(len(body)) // for the zeroes of gaps
	active := 0
	var merged dataSegment
	for i := range count {
		next, ok := r.constantSegment()
		gap := next.address - merged.end()
		switch {
		case !ok || gap < 0:
			return body
		case i > 0 && gap <= min(maxSegmentGap, room) && len(merged.data) < fullSegmentBytes:
			room -= gap
			merged.data = append(merged.data, make([]byte, gap)...)
		default:
			if i > 0 {
				out = merged.appendTo(out)
			}
			merged = dataSegment{next.address, merged.data[:0]}
			active++
		}
		merged.data = append(merged.data, next.data...)
	}
	if active == count {
		return body
	}
	out = merged.appendTo(out)
	for range count - active {
		out = append(out, 1, 0) // passive, no bytes
	}
	return out
}

func (s *dataSegment) appendTo(dst []byte) []byte {
	dst = appendS32(append(dst, 0, opI32Const), int32(s.address)) // active, in memory 0
	return appendSized(append(dst, opEnd), s.data)
}

// constantSegment reads a data segment, and reports whether it is active with a constant address.
func (r *wasmReader) constantSegment() (dataSegment, bool) {
	address, ok := r.constantOffset()
	data := r.bytes()
	return dataSegment{int64(address), data}, ok && r.err == nil
}

// constantOffset reads the beginning of a segment of data or elements. It reports whether the segment is active, in the
// first memory or table, at a constant offset that is not negative.
func (r *wasmReader) constantOffset() (uint32, bool) {
	if r.u32() != 0 || r.byte() != opI32Const {
		return 0, false
	}
	offset := r.u32()
	const signBit = 0x40 // in the last byte of a signed LEB128
	return offset, r.err == nil && r.data[r.at-1]&signBit == 0 && offset < 1<<31 && r.byte() == opEnd
}
