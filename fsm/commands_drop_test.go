package fsm

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// storedIn returns the number of rows that Pebble has in a range.
func storedIn(t *testing.T, s *Store, rows pebble.KeyRange) (n int) {
	t.Helper()
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: rows.Start, UpperBound: rows.End})
	if err != nil {
		t.Fatal(err)
	}
	for it.First(); it.Valid(); it.Next() {
		n++
	}
	if err := it.Close(); err != nil {
		t.Fatal(err)
	}
	return n
}

// TestADropLeavesNoRows: wherever a bucket's pairs are, they go. Only those of a small one go without a range deletion.
func TestADropLeavesNoRows(t *testing.T) {
	write := codec.AppendSet(nil, codec.Origin{}, 2, []kv.Pair{{Key: "new"}})
	for name, c := range map[string]struct {
		pairs, size int
		flushed     bool
		before      []byte // a command in the batch of the drop
		ranges      uint64
	}{
		"empty":                     {},
		"in the write buffer":       {pairs: 3},
		"in a table":                {pairs: 3, flushed: true},
		"many pairs":                {pairs: 2 * indexCost, ranges: 1},
		"large values":              {pairs: 20, size: maxListedBytes / 10, flushed: true, ranges: 1},
		"written in the same batch": {pairs: 3, before: write, ranges: 1},
		"in the batch of a sweep":   {pairs: 3, before: codec.AppendSweep(nil, 5), ranges: 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := openMem(t)
			w := &shardWriter{t: t, d: leading(t, s, 1)}
			w.fill(1, "k", 1, 1, 0)
			w.fill(2, "k", c.pairs, c.size, 0)
			w.fill(3, "k", 1, 1, 0)
			if c.flushed {
				if err := s.Flush(); err != nil {
					t.Fatal(err)
				}
			}
			at := w.d.Position().Index
			mustApply(t, w.d, Entry{Index: at + 1, Term: 1, Command: c.before}, Entry{Index: at + 2, Term: 1, Command: codec.AppendDrop(nil, 2)})
			if err := errors.Join(w.d.Drain(), s.Flush()); err != nil {
				t.Fatal(err)
			}
			for bucket, want := range map[uint64]int{1: 1, 2: 0, 3: 1} {
				if got := storedIn(t, s, keyspaceBucket{w.d.keyspace(), bucket}.rows()); got != want {
					t.Errorf("bucket %d has %d rows, want %d", bucket, got, want)
				}
			}
			if got := s.garbage.rangeDeletions.Load(); got != c.ranges {
				t.Errorf("%d range deletions, want %d", got, c.ranges)
			}
		})
	}
}

// TestPublishedOrdersStayTheSame: readers hold them without a lock.
func TestPublishedOrdersStayTheSame(t *testing.T) {
	d := leading(t, openMem(t), 1)
	mustApply(t, d, Entry{Index: 2, Term: 1, Command: order(1, 1, true)}, Entry{Index: 3, Term: 1, Command: order(2, 1, true)})
	held := d.state.Orders()
	mustApply(t, d, Entry{Index: 4, Term: 1, Command: codec.AppendDrop(nil, 1)}, Entry{Index: 5, Term: 1, Command: order(2, 2, false)})
	if want := (apply.Orders{{Bucket: 1, Since: 1, Ordered: true}, {Bucket: 2, Since: 1, Ordered: true}}); !slices.Equal(*held, want) {
		t.Errorf("a reader has %v, want %v", *held, want)
	}
	if got, want := *d.state.Orders(), (apply.Orders{{Bucket: 2, Since: 2, Ordered: false}}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
