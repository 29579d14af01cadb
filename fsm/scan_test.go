package fsm

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/kv"
)

// read reads a scan in pages of some pairs, each as "bucket/key=value".
func read(t tb, s *Scan, page int) (pairs []string) {
	t.Helper()
	for at := Place(""); ; {
		n := 0
		next, err := s.From(at, func(bucket uint64, key []byte, p Pair) bool {
			if n == page {
				return false
			}
			n++
			pairs = append(pairs, fmt.Sprintf("%d/%s=%s", bucket, key, p.Value))
			return true
		})
		if err != nil {
			t.Fatalf("from %x: %v", at, err)
		}
		if next == "" {
			slices.Sort(pairs) // they come in the order of hashes
			return pairs
		}
		at = next
	}
}

func begin(t testing.TB, d *Data) *Scan {
	t.Helper()
	s, err := d.Scan()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// TestScanStaysAtItsMoment: a scan does not show what is written, deleted, dropped or restored
// after it began.
func TestScanStaysAtItsMoment(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 5)
	if got := read(t, begin(t, d), 10); len(got) != 0 {
		t.Errorf("got %q of an empty shard", got)
	}
	mustApply(t, d, set(2, 1, "a", "1", "b", "2", "c", "3"), set(3, 1<<63, "{x}", "4"), set(4, 9, "old", "5"),
		Entry{Index: 5, Term: 1, Command: codec.AppendDrop(nil, 9)})
	if r := runAt(t, d, 1000, codec.AppendSetFor(nil, codec.Origin{}, 1, 1e9, []kv.Pair{{Key: "ends", Value: []byte("6")}})); r.Err != nil {
		t.Fatal(r.Err)
	}
	scan := begin(t, d)
	want := []string{"1/a=1", "1/b=2", "1/c=3", "1/ends=6", "9223372036854775808/{x}=4"}
	mustApply(t, d, set(7, 1, "a", "new", "d", "new"), del(8, 1, "b"), Entry{Index: 9, Term: 1, Command: codec.AppendDrop(nil, 1<<63)},
		Entry{Index: 10, Term: 1, Time: 5000, Command: codec.AppendSweep(nil, 10)})
	if scan.Position().Index != 6 {
		t.Errorf("got position %d, want 6", scan.Position().Index)
	}
	for _, page := range []int{1, 2, 100} {
		if got := read(t, scan, page); !slices.Equal(got, want) {
			t.Errorf("in pages of %d: got %q, want %q", page, got, want)
		}
	}
	if got := read(t, begin(t, d), 3); !slices.Equal(got, []string{"1/a=new", "1/c=3", "1/d=new"}) {
		t.Errorf("a later scan: got %q", got)
	}
	if err := s.Drop(5); err != nil {
		t.Fatal(err)
	}
	if got := read(t, scan, 2); !slices.Equal(got, want) {
		t.Errorf("after the replica was dropped: got %q, want %q", got, want)
	}
}

func TestScanRefuses(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 5)
	mustApply(t, d, set(2, 1, "a", "1"))
	visit := func(uint64, []byte, Pair) bool { return true }
	scan := begin(t, d)
	for _, at := range []Place{"x", Place(make([]byte, 100)), string([]byte{0, 0, 0, 0, 0, 0, 0, 1})} {
		if _, err := scan.From(at, visit); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("from %x: got %v, want ErrInvalid", at, err)
		}
	}
	if err := scan.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := scan.From("", visit); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("of a closed scan: got %v", err)
	}
	left := begin(t, d)
	closeStore(t, s) // which ends it: Pebble panics otherwise
	if _, err := left.From("", visit); !errors.Is(err, ErrClosed) {
		t.Errorf("of a closed store: got %v", err)
	}
	if _, err := d.Scan(); !errors.Is(err, ErrClosed) {
		t.Errorf("a scan of a closed store: got %v", err)
	}
}

// A scan ends when the old tables that it keeps need more space than is left, but not because
// others filled the disk.
func TestScanGivesWay(t *testing.T) {
	var free atomic.Int64
	s := openWith(t, vfs.NewMem(), Config{measure: func(string) (diskspace.Usage, error) { return diskspace.Usage{Free: free.Load()}, nil }})
	t.Cleanup(func() { closeStore(t, s) })
	d := leading(t, s, 1)
	mustApply(t, d, set(2, 1, "a", "old"))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	scan := begin(t, d)
	if got := read(t, scan, 1); !slices.Equal(got, []string{"1/a=old"}) {
		t.Errorf("on a full disk: got %q", got)
	}
	mustApply(t, d, set(3, 1, "a", "new"))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	span := shardSpan(1)
	if err := s.db.Compact(t.Context(), span.Start, span.End, false); err != nil {
		t.Fatal(err)
	}
	free.Store(1 << 30)
	if got := read(t, scan, 1); !slices.Equal(got, []string{"1/a=old"}) {
		t.Errorf("with room left: got %q", got)
	}
	free.Store(0)
	visit := func(uint64, []byte, Pair) bool { return true }
	if _, err := scan.From("", visit); !errors.Is(err, errPinnedTables) {
		t.Errorf("of old tables on a full disk: got %v", err)
	}
	if got := read(t, begin(t, d), 1); !slices.Equal(got, []string{"1/a=new"}) {
		t.Errorf("begun again: got %q", got)
	}
}
