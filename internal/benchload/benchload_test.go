package benchload

import (
	"bytes"
	"compress/flate"
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/kv"
)

// recorder is a store for one caller that notes the keys of all calls. A call takes a millisecond.
type recorder struct{ read, written, deleted []string }

func (r *recorder) GetMany(_ context.Context, keys []string) ([]*kv.Pair, error) {
	time.Sleep(time.Millisecond)
	r.read = append(r.read, keys...)
	return slices.Repeat([]*kv.Pair{{}}, len(keys)), nil
}

func (r *recorder) SetMany(_ context.Context, pairs []kv.Pair) error {
	time.Sleep(time.Millisecond)
	for i := range pairs {
		r.written = append(r.written, pairs[i].Key)
	}
	return nil
}

func (r *recorder) DeleteMany(_ context.Context, keys []string) error {
	time.Sleep(time.Millisecond)
	r.deleted = append(r.deleted, keys...)
	return nil
}

func sorted(keys []string) []string { return slices.Sorted(slices.Values(keys)) }

func TestOrdersVisitEveryNumberOnce(t *testing.T) {
	for size := 1; size <= 200; size++ {
		for _, step := range []float64{fillStep, deleteStep} {
			o, seen := newOrder(size, step), make([]bool, size)
			for i := range size {
				seen[o.at(int64(i))] = true
			}
			if missing := slices.Index(seen, false); missing >= 0 {
				t.Fatalf("%+v never visits %d", o, missing)
			}
		}
	}
}

func TestKeysArePaddedOnlyOnRequest(t *testing.T) {
	for size, want := range map[int][]string{0: {Key(0), Key(1234)}, 14: {"bench/00000000", "bench/00001234"}} {
		l := Load{Keys: 2000, KeySize: size}
		if got := l.keys(2, func(i int) int { return 1234 * i }); !slices.Equal(got, want) {
			t.Errorf("KeySize %d: got %q, want %q", size, got, want)
		}
	}
}

func TestValuesDoNotCompress(t *testing.T) {
	l := Load{Keys: 1, Batch: 10, ValueSize: 101}
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestCompression)
	for range 10 {
		for _, pair := range l.pairs(l.draw("set-many", rand.New(rand.NewPCG(1, 1)))) {
			w.Write(pair.Value)
		}
	}
	w.Close()
	if packed.Len() < 100*l.ValueSize {
		t.Errorf("100 values of %d bytes compress to %d bytes", l.ValueSize, packed.Len())
	}
}

func TestMeasurementsReadDifferentKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(recorder)
		l := Load{Store: r, Keys: 1000, Batch: 20, Callers: 1, Duration: time.Millisecond}
		l.Measure(t.Context(), "get-many", new(Seen))
		l.Measure(t.Context(), "get-many", new(Seen))
		if len(r.read) != 40 || slices.Equal(r.read[:20], r.read[20:]) {
			t.Errorf("got %q, want two different batches", r.read)
		}
	})
}

func TestShareOfWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for op, want := range map[string]int{"mixed": 1000, "half": 5000} {
			r := new(recorder)
			l := Load{Store: r, Keys: 10, Batch: 1, Callers: 1, Duration: 10 * time.Second}
			l.Measure(t.Context(), op, new(Seen))
			if got := len(r.written); got < want-500 || got > want+500 { // ten standard deviations or more
				t.Errorf("%s: got %d writes in 10000 calls, want about %d", op, got, want)
			}
		}
	})
}

func TestDeletionsTakeExistingKeysAndRestoreWritesThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for duration, want := range map[time.Duration]int{3 * time.Millisecond: 60, time.Second: 95} {
			r := new(recorder)
			l := Load{Store: r, Keys: 95, Batch: 10, Callers: 1, Duration: duration, DeleteOnce: true}
			l.Measure(t.Context(), "delete-many", new(Seen))
			l.Measure(t.Context(), "delete-many", new(Seen))
			if distinct := len(slices.Compact(sorted(r.deleted))); distinct != want || len(r.deleted) != want {
				t.Errorf("%v: got %d deletions of %d keys, want %d", duration, len(r.deleted), distinct, want)
			}
			if err := l.Restore(t.Context(), new(Seen)); err != nil || !slices.Equal(sorted(r.written), sorted(r.deleted)) {
				t.Errorf("%v: restored %q, %v, want %q", duration, r.written, err, r.deleted)
			}
		}
	})
}

func TestGrowWritesOnlyNewKeys(t *testing.T) {
	store := new(recorder)
	l := &Load{Store: store, Keys: 4, Batch: 2, Callers: 1}
	for range 2 {
		if err := l.Grow(t.Context(), 7); err != nil {
			t.Fatal(err)
		}
	}
	if want := []string{Key(4), Key(5), Key(6)}; !slices.Equal(sorted(store.written), want) || l.Keys != 7 {
		t.Errorf("wrote %v and has %d keys, want %v and 7", store.written, l.Keys, want)
	}
}
