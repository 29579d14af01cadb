package transfer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

func TestBatchesKeepOrderAndBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.Int64Range(0, 3<<20), 0, 3*batchKeys/2).Draw(t, "sizes")
		next := 0
		for batch, err := range batches(Each(sizes), func(n int64) int64 { return n }) {
			if err != nil {
				t.Fatal(err)
			}
			total := int64(0)
			for _, size := range batch {
				if size != sizes[next] {
					t.Fatalf("item %d: got %d, want %d", next, size, sizes[next])
				}
				total += size
				next++
			}
			if len(batch) == 0 || len(batch) > batchKeys || len(batch) > 1 && total > batchBytes {
				t.Fatalf("got a batch of %d items and %d bytes", len(batch), total)
			}
			full := next == len(sizes) || len(batch) == batchKeys || total+sizes[next] > batchBytes
			if !full {
				t.Fatalf("got a batch of %d items and %d bytes, and the next has room in it", len(batch), total)
			}
		}
		if next != len(sizes) {
			t.Fatalf("got %d items, want %d", next, len(sizes))
		}
	})
}

func TestWritingStopsAtTheBatchThatFails(t *testing.T) {
	cause := fmt.Errorf("%w: no leader", kv.ErrUnknown)
	m := transfertest.New()
	m.Before = func(call, keys int) error {
		if call < 2 {
			return nil
		}
		outcomes := make([]kv.Outcome, keys) // unknown
		outcomes[0] = kv.OutcomeApplied
		outcomes[1] = kv.OutcomeNotApplied
		outcomes[2] = kv.OutcomeApplied
		return &kv.BatchError{Op: "delete-many", Outcomes: outcomes, Err: cause}
	}
	got, err := DeleteAll(t.Context(), m, Each(transfertest.Keys(2500)))
	if !errors.Is(err, kv.ErrUnknown) {
		t.Errorf("got %v, want %v", err, kv.ErrUnknown)
	}
	if got.Calls != 2 || got.Applied != 1002 || got.NotApplied != 1 || got.Unknown != 997 {
		t.Errorf("got %+v, want 2 calls, 1002 applied, 1 not applied, 997 unknown", got)
	}
	if len(got.Concerned) != maxConcerned || got.Concerned[0] != (Concerned{"k1001", "not applied"}) || got.Concerned[1] != (Concerned{"k1003", "unknown"}) {
		t.Errorf("got %v, want the first %d from k1001 on", got.Concerned, maxConcerned)
	}
}

func TestDeletedKeysAreCountedIfThereWereAny(t *testing.T) {
	m := transfertest.New(transfertest.Keys(1100)...)
	got, err := DeleteAll(t.Context(), m, Each(append(transfertest.Keys(1200), "k0", "none", "none")))
	if err != nil || got.Applied != 1203 || got.Found == nil || *got.Found != 1100 || len(m.Values) != 0 {
		t.Errorf("got %+v, %v, want 1100 of 1203 keys found", got, err)
	}
	got, err = DeleteAll(t.Context(), deaf{m}, Each(transfertest.Keys(2)))
	if err != nil || got.Applied != 2 || got.Found != nil {
		t.Errorf("got %+v, %v, want an unknown number of found keys", got, err)
	}
}

// deaf is a bucket whose ExistsMany fails.
type deaf struct{ *transfertest.Memory }

func (deaf) ExistsMany(context.Context, []string) ([]bool, error) { return nil, kv.ErrUnavailable }

func TestABatchThatWasRefusedIsNotApplied(t *testing.T) {
	m := transfertest.New()
	m.Before = func(int, int) error { return kv.ErrTooLarge }
	got, err := DeleteAll(t.Context(), m, Each(transfertest.Keys(3)))
	if !errors.Is(err, kv.ErrTooLarge) || got.NotApplied != 3 || got.Applied+got.Unknown != 0 {
		t.Errorf("got %+v, %v, want 3 not applied and %v", got, err, kv.ErrTooLarge)
	}
}

func TestInputIsSentUntilItsFirstError(t *testing.T) {
	m := transfertest.New()
	input := `{"key":"a","value":"1"}` + "\n" + `{"key":"a","value":"2"}` + "\nnonsense\n"
	got, err := (Config{}).SetAll(t.Context(), m, defaults.ReadPairs(strings.NewReader(input), records.Options{}))
	if err == nil || !strings.Contains(err.Error(), "line 3") || got.Applied != 2 || string(m.Values["a"]) != "2" {
		t.Errorf("got %+v, %v and %q, want 2 applied, an error of line 3, and the last value", got, err, m.Values)
	}
}

func TestAnAnswerThatIsTooLargeIsAskedForInHalves(t *testing.T) {
	m := transfertest.New()
	for _, key := range transfertest.Keys(10) {
		m.Values[key] = []byte("value of " + key)
	}
	m.Before = func(_, keys int) error {
		if keys > 3 {
			return kv.ErrTooLarge
		}
		return nil
	}
	keys := append(transfertest.Keys(10), "none", "k0")
	next := 0
	err := eachValue(t.Context(), m.GetMany, keys, func(i int, pair *kv.Pair) error {
		if i != next {
			t.Errorf("got answer %d, want %d", i, next)
		}
		next++
		if keys[i] == "none" {
			if pair != nil {
				t.Errorf("got %v for a key that is not there", pair)
			}
			return nil
		}
		if pair == nil || pair.Key != keys[i] || string(pair.Value) != "value of "+keys[i] {
			t.Errorf("answer %d: got %v, want that of %s", i, pair, keys[i])
		}
		return nil
	})
	if err != nil || next != len(keys) {
		t.Fatalf("got %d answers, %v, want %d", next, err, len(keys))
	}
	m.Before = func(int, int) error { return kv.ErrTooLarge }
	if err := eachValue(t.Context(), m.GetMany, keys, func(int, *kv.Pair) error { return nil }); !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("got %v, want %v when one value is too large", err, kv.ErrTooLarge)
	}
}
