package wasi

import (
	"bytes"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// dataSection writes the body of a data section. A segment with a negative address is passive.
func dataSection(segments ...dataSegment) []byte {
	out := appendU32(nil, uint32(len(segments)))
	for _, s := range segments {
		if s.address < 0 {
			out = appendSized(append(out, 1), s.data)
		} else {
			out = s.appendTo(out)
		}
	}
	return out
}

// spaced returns manySegments segments of 20 bytes, with gaps between them.
func spaced(gap int64) (all []dataSegment) {
	for i := range int64(manySegments) {
		all = append(all, dataSegment{64 + i*(20+gap), bytes.Repeat([]byte{byte(i + 1)}, 20)})
	}
	return all
}

// Merging changes neither an instance's memory nor the number of segments.
func TestMergedSegments(t *testing.T) {
	h := openHost(t, Config{})
	for _, c := range []struct {
		what     string
		segments []dataSegment
		active   int // how many the result begins with
	}{
		{"adjacent", spaced(0), 1},
		{"small gaps", spaced(10), 1},
		{"a large gap", append(spaced(1), dataSegment{60_000, []byte("far")}, dataSegment{60_004, []byte("near")}), 2},
		{"more zeroes than the section has bytes", spaced(maxSegmentGap), manySegments - 5},
		{"only large gaps", spaced(maxSegmentGap + 1), manySegments},
		{"few", spaced(0)[:2], 2},
		{"overlapping", spaced(-1), manySegments},
		{"one in an earlier gap", append([]dataSegment{{85, []byte("gap")}}, spaced(10)...), manySegments + 1},
		{"a passive one", append(spaced(0), dataSegment{-1, []byte("passive")}), manySegments},
	} {
		original := dataSection(c.segments...)
		r := wasmReader{data: mergeSegments(original)}
		count, active := r.count(), 0
		for _, ok := r.constantSegment(); ok; _, ok = r.constantSegment() {
			active++
		}
		if count != len(c.segments) || active != c.active {
			t.Errorf("%s: %d of %d segments are active, want %d of %d", c.what, active, count, c.active, len(c.segments))
		}
		want := make([]byte, pageBytes)
		for _, s := range c.segments {
			if s.address >= 0 {
				copy(want[s.address:], s.data)
			}
		}
		module := slices.Concat(filling("guest"), section(coreDataSection, original))
		rewritten, _, err := interruptible(module)
		testkit.Must(t, err)
		if !bytes.HasSuffix(rewritten, r.data) {
			t.Errorf("%s: the compiled module lacks the merged segments", c.what)
		}
		in := instantiate(t, compile(t, h, module), Process{})
		if got, _ := in.memory.Read(0, pageBytes); !bytes.Equal(got, want) {
			t.Errorf("%s: the memory differs from the segments", c.what)
		}
	}
}

// An address is a signed number: in one byte, 0x7f is not 127, but outside the memory.
func TestNegativeSegmentAddress(t *testing.T) {
	body := slices.Concat([]byte{manySegments}, bytes.Repeat([]byte{0, opI32Const, 0x7f, opEnd, 0}, manySegments))
	if !bytes.Equal(mergeSegments(body), body) {
		t.Error("the segments were merged")
	}
}
