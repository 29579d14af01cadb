package fsm

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"
)

// Readers of a whole shard leave its rows in the write buffer, where reads of single keys find them
// fast.
func TestScansLeaveTheBuffer(t *testing.T) {
	for name, read := range map[string]func(d *Data) error{
		"scan": func(d *Data) error {
			s, err := d.Scan()
			if err != nil {
				return err
			}
			_, err = s.From("", func(uint64, []byte, Pair) bool { return true })
			return errors.Join(err, s.Close())
		},
		"stream": func(d *Data) error {
			s, err := d.Stream()
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, s)
			return errors.Join(err, s.Close())
		},
		"hash": func(d *Data) error { _, err := d.Hash(t.Context()); return err },
	} {
		t.Run(name, func(t *testing.T) {
			s := openMem(t)
			d := leading(t, s, 1)
			mustApply(t, d, set(2, 1, "k", "v"))
			before := s.Stats()
			if err := read(d); err != nil {
				t.Fatal(err)
			}
			if got := look(t, d, 1, "k"); got[0] != "v@2" {
				t.Errorf("read %q", got)
			}
			after := s.Stats()
			if after.BufferMoves != before.BufferMoves || after.Flushes != before.Flushes || after.ValueMisses != before.ValueMisses {
				t.Errorf("it moved the buffer: before %+v, after %+v", before, after)
			}
			if left := s.buffers.copied.Load(); left != 0 {
				t.Errorf("%d bytes of copies are left", left)
			}
		})
	}
}

// Copies of write buffers take at most half their memory. Scans beyond that have the rows moved.
func TestCopiesAreBounded(t *testing.T) {
	const bound = 100 << 10
	s := openCached(t, 1, bound)
	d := leading(t, s, 1)
	var want []string
	for i := range 30 {
		key := fmt.Sprintf("k%02d", i)
		value := strings.Repeat("v", 1000)
		mustApply(t, d, set(uint64(2+i), 1, key, value))
		want = append(want, "1/"+key+"="+value)
	}
	for i, moves := range []uint64{0, 1, 1} {
		if got := read(t, begin(t, d), 7); !slices.Equal(got, want) {
			t.Errorf("scan %d: got %d pairs, want %d", i, len(got), len(want))
		}
		if got := s.Stats().BufferMoves; got != moves {
			t.Errorf("after scan %d: %d moves, want %d", i, got, moves)
		}
		if got := s.buffers.copied.Load(); got < 30_000 || got > bound/2 {
			t.Errorf("scan %d: copies take %d bytes, want at most %d", i, got, bound/2)
		}
	}
}

// A scan returns the newest row of each key, from the buffer or from Pebble, with any page size.
// The same holds for hashes and streams.
func TestScansMerge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := openOn(t, vfs.NewMem())
		defer closeStore(t, s)
		d := leading(t, s, 1)
		pairs := make(map[string]string)
		for i := range rapid.IntRange(0, 60).Draw(t, "writes") {
			index := uint64(2 + i)
			key := fmt.Sprint(rapid.IntRange(0, 15).Draw(t, "key"))
			switch rapid.IntRange(0, 5).Draw(t, "what") {
			case 0:
				if err := s.Flush(); err != nil {
					t.Fatal(err)
				}
				fallthrough
			case 1:
				mustApply(t, d, del(index, 1, key))
				delete(pairs, "1/"+key)
			default:
				value := strings.Repeat("v", rapid.IntRange(0, 3).Draw(t, "length")) + fmt.Sprint(i)
				mustApply(t, d, set(index, 1, key, value))
				pairs["1/"+key] = value
			}
		}
		var want []string
		for _, key := range slices.Sorted(maps.Keys(pairs)) {
			want = append(want, key+"="+pairs[key])
		}
		slices.Sort(want)
		scan, err := d.Scan()
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range []int{1, 3, 100} {
			if got := read(t, scan, page); !slices.Equal(got, want) {
				t.Errorf("in pages of %d: got %q, want %q", page, got, want)
			}
		}
		if err := scan.Close(); err != nil {
			t.Error(err)
		}
		merged, stream := hashOf(t, d), streamed(t, d)
		if err := s.drain(); err != nil {
			t.Fatal(err)
		}
		if moved := hashOf(t, d); merged != moved {
			t.Errorf("hash %+v, want %+v", merged, moved)
		}
		if got := streamed(t, d); string(stream) != string(got) {
			t.Errorf("streams of %d and %d bytes differ", len(stream), len(got))
		}
	})
}
