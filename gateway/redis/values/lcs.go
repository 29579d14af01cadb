package values

import (
	"math/bits"

	"github.com/manykv/manykv/internal/resp"
)

// lcsOptions has the options of LCS.
type lcsOptions struct {
	length   bool  // return only the length
	index    bool  // return the positions of the matches
	shortest int64 // with index: omit shorter matches
	sizes    bool  // with index: add the length of each match
}

func parseLCS(args [][]byte) (o lcsOptions, err error) {
	for ; len(args) > 0; args = args[1:] {
		switch word := Lower(args[0]); {
		case word == "len":
			o.length = true
		case word == "idx":
			o.index = true
		case word == "withmatchlen":
			o.sizes = true
		case word == "minmatchlen" && len(args) > 1:
			var ok bool
			o.shortest, ok = resp.ParseInteger(args[1])
			if !ok {
				return o, ErrNotInteger
			}
			args = args[1:]
		default:
			return o, ErrSyntax
		}
	}
	if o.length && o.index {
		return o, resp.Error("ERR If you want both the length and indexes, please just use IDX.")
	}
	return o, nil
}

// CommonSubsequence implements LCS.
func CommonSubsequence(p []*Pair, args [][]byte, out *resp.Writer) error {
	a, errA := p[0].text()
	b, errB := p[1].text()
	if errA != nil || errB != nil {
		return resp.Error("ERR The specified keys must contain string values")
	}
	o, err := parseLCS(args[3:])
	if err != nil {
		return err
	}
	t, err := newLCSTable(a, b, !o.length)
	switch {
	case err != nil:
		return err
	case o.length:
		out.Integer(int64(t.length))
	case o.index:
		t.answerIndex(o, out)
	default:
		text := make([]byte, t.length)
		end := len(text)
		for _, m := range t.matches() {
			end -= copy(text[end-m.size:], a[m.a:m.a+m.size])
		}
		out.Bulk(text)
	}
	return nil
}

func (t *lcsTable) answerIndex(o lcsOptions, out *resp.Writer) {
	parts := []any{}
	for _, m := range t.matches() {
		if int64(m.size) < o.shortest {
			continue
		}
		part := []any{[]any{m.a, m.a + m.size - 1}, []any{m.b, m.b + m.size - 1}}
		if o.sizes {
			part = append(part, m.size)
		}
		parts = append(parts, part)
	}
	out.Value(resp.Map{"matches", parts, "len", t.length})
}

// lcsTable finds a longest common subsequence of two values. Row i stands for the first i bytes of a, and has one bit
// for each byte of b: 0 if including that byte makes the longest common subsequence longer.
//
// Each step computes 64 bits, as in the algorithms that H. Hyyrö compares in "Mining Bit-Parallel LCS-length
// Algorithms".
type lcsTable struct {
	a, b   []byte
	length int
	rows   []uint64
	width  int // words per row
}

// maxLCSBits limits the table to 16 MiB, computed in about 10 ms. By default, Redis allows as many pairs of bytes, in
// a table of 512 MiB.
const maxLCSBits = 1 << 27

const errLCSTooLong = resp.Error("ERR String too long for LCS: the length of the first value, times that of the second rounded up to a multiple of 64, may be at most 134217728")

// newLCSTable computes the length. It keeps all rows if the subsequence itself is needed.
func newLCSTable(a, b []byte, keep bool) (*lcsTable, error) {
	t := &lcsTable{a: a, b: b, width: (len(b) + 63) / 64}
	if len(a)*t.width*64 > maxLCSBits {
		return nil, errLCSTooLong
	}
	size := t.width
	if keep {
		size *= len(a) + 1
	}
	t.rows = make([]uint64, size)
	row := t.rows[:t.width]
	for i := range row {
		row[i] = ^uint64(0)
	}
	places := t.places()
	for i, c := range a {
		next := row
		if keep {
			next = t.rows[(i+1)*t.width:][:t.width]
		}
		var sum, carry uint64
		for w, found := range places[c] {
			old := row[w]
			sum, carry = bits.Add64(old, old&found, carry)
			next[w] = sum | old&^found
		}
		row = next
	}
	for _, word := range row {
		t.length += bits.OnesCount64(^word)
	}
	return t, nil
}

// places returns, for each byte that occurs in a, a row with a 1 wherever b has that byte.
func (t *lcsTable) places() (rows [256][]uint64) {
	for _, c := range t.a {
		if rows[c] == nil {
			rows[c] = make([]uint64, t.width)
		}
	}
	for i, c := range t.b {
		if row := rows[c]; row != nil {
			row[i/64] |= 1 << (i % 64)
		}
	}
	return rows
}

// match is a run of bytes that both values share, with its position in each.
type match struct{ a, b, size int }

// matches returns the matches of the subsequence, last one first. If there are several longest subsequences, it
// chooses the same one as Redis.
func (t *lcsTable) matches() (all []match) {
	var m match
	i, j := len(t.a), len(t.b)
	for i > 0 && j > 0 {
		if t.a[i-1] == t.b[j-1] {
			i, j = i-1, j-1
			m = match{a: i, b: j, size: m.size + 1}
			continue
		}
		if m.size > 0 {
			all = append(all, m)
			m = match{}
		}
		if t.rows[i*t.width+(j-1)/64]>>((j-1)%64)&1 == 0 {
			i--
		} else {
			j--
		}
	}
	if m.size > 0 {
		all = append(all, m)
	}
	return all
}
