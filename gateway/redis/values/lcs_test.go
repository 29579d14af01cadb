package values

import (
	"bytes"
	"slices"
	"testing"
)

// FuzzLCS: the bit-parallel algorithm finds the same subsequence as Redis does with its table of lengths.
func FuzzLCS(f *testing.F) {
	f.Add([]byte("ohmytext"), []byte("mynewtext"))
	f.Add([]byte("abcabcabba"), []byte("cbabacacbb"))
	f.Add(bytes.Repeat([]byte("abcd"), 40), bytes.Repeat([]byte("acbdd"), 40)) // several words per row
	f.Add([]byte("a"), bytes.Repeat([]byte("a"), 64))                          // a carry leaves the row
	f.Add([]byte("abc"), []byte{})
	f.Fuzz(func(t *testing.T, a, b []byte) {
		a, b = a[:min(len(a), 300)], b[:min(len(b), 300)]
		length, want := plainLCS(a, b)
		for _, keep := range []bool{false, true} {
			table, err := newLCSTable(a, b, keep)
			if err != nil || table.length != length {
				t.Fatalf("%q and %q have %d bytes in common, %v, want %d", a, b, table.length, err, length)
			}
			if keep && !slices.Equal(table.matches(), want) {
				t.Errorf("%q and %q have %v in common, want %v", a, b, table.matches(), want)
			}
		}
	})
}

// plainLCS returns the length of the longest common subsequence, and its matches from last to first.
func plainLCS(a, b []byte) (length int, parts []match) {
	lengths := make([][]int, len(a)+1)
	lengths[0] = make([]int, len(b)+1)
	for i := range a {
		lengths[i+1] = make([]int, len(b)+1)
		for j := range b {
			if a[i] == b[j] {
				lengths[i+1][j+1] = lengths[i][j] + 1
			} else {
				lengths[i+1][j+1] = max(lengths[i][j+1], lengths[i+1][j])
			}
		}
	}
	for i, j := len(a), len(b); i > 0 && j > 0; {
		switch last := len(parts) - 1; {
		case a[i-1] != b[j-1] && lengths[i-1][j] > lengths[i][j-1]:
			i--
		case a[i-1] != b[j-1]:
			j--
		default:
			i, j = i-1, j-1
			if last >= 0 && parts[last].a == i+1 && parts[last].b == j+1 {
				parts[last] = match{i, j, parts[last].size + 1}
			} else {
				parts = append(parts, match{i, j, 1})
			}
		}
	}
	return lengths[len(a)][len(b)], parts
}
