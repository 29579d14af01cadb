package scan

import (
	"slices"
	"strings"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Rest is what a Walk has yet to list, so that another process can continue it. It is immutable, and keeps no
// page alive. The zero value is the end of a walk.
type Rest struct {
	left []stretch // as in Walk
	// partial is the remainder of a page, which comes first. It is apart from left, which all keys of the page share.
	partial    stretch
	hasPartial bool
}

// Everything is the Rest of a walk over a whole bucket that has not begun.
func Everything() Rest { return Rest{left: []stretch{{}}} }

func (r Rest) stretches() []stretch {
	if r.hasPartial {
		return append(slices.Clip(r.left), r.partial)
	}
	return r.left
}

// Walk returns a walk that lists the rest.
func (r Rest) Walk(list ListFunc, f wire.Filter) *Walk {
	return &Walk{list: list, filter: f, left: r.stretches()}
}

// RestAfter returns what remains after the first n keys of the page that Next has just returned. n must be at
// least 1, unless the page is empty.
func (w *Walk) RestAfter(bucket uint64, p *wire.Page, n int) Rest {
	if n == len(p.Keys) {
		return Rest{left: w.left}
	}
	s, left := w.listed, w.left
	keys, hashes := s.after(p)
	if keys != nil {
		left = left[:len(left)-1]
	}
	if p.Sorted {
		s.from = separator(p.Keys[n-1], p.Keys[n])
		if hashes != nil {
			s.until = hashes.cursor
		}
	} else {
		s.cursor = sharding.HashString(bucket, p.Keys[n])
		if hashes != nil { // s includes them
			left = left[:len(left)-1]
		}
	}
	return Rest{left: left, partial: s, hasPartial: true}
}

// separator returns the shortest string that is greater than a key and at most the next one.
func separator(key, next string) string {
	n := 0
	for n < len(key) && n < len(next)-1 && key[n] == next[n] {
		n++
	}
	return strings.Clone(next[:min(n+1, len(next))])
}

// Append appends the rest as numbers, which the caller encodes as varints:
//
//	count · count × (cursor · until · length of from · each of its bytes)
func (r Rest) Append(dst []uint64) []uint64 {
	left := r.stretches()
	dst = append(dst, uint64(len(left)))
	for _, s := range left {
		dst = append(dst, s.cursor, s.until, uint64(len(s.from)))
		for i := range len(s.from) {
			dst = append(dst, uint64(s.from[i]))
		}
	}
	return dst
}

// DecodeRest reads the varints of Append.
func DecodeRest(d *codec.Decoder) Rest {
	left := make([]stretch, d.Count(3))
	for i := range left {
		left[i] = stretch{cursor: d.Uvarint(), until: d.Uvarint()}
		from := make([]byte, d.Count(1))
		for j := range from {
			from[j] = byte(d.Uvarint())
		}
		left[i].from = string(from)
	}
	return Rest{left: left}
}
