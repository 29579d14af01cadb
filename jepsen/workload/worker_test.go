package workload

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

func TestOutcomes(t *testing.T) {
	const applied, not, unknown = kv.OutcomeApplied, kv.OutcomeNotApplied, kv.OutcomeUnknown
	for _, c := range []struct {
		name string
		err  error
		want []kv.Outcome
	}{
		{"success", nil, []kv.Outcome{applied, applied, applied}},
		{"a failed batch", &kv.BatchError{Outcomes: []kv.Outcome{applied, not, unknown}, Err: kv.ErrUnknown}, []kv.Outcome{applied, not, unknown}},
		{"a failed batch, wrapped", fmt.Errorf("call: %w", &kv.BatchError{Outcomes: []kv.Outcome{not, not, applied}, Err: kv.ErrUnavailable}), []kv.Outcome{not, not, applied}},
		{"a batch error with too few outcomes", &kv.BatchError{Outcomes: []kv.Outcome{not}, Err: kv.ErrUnavailable}, []kv.Outcome{unknown, unknown, unknown}},
		{"unknown as a whole", fmt.Errorf("call: %w", kv.ErrUnknown), []kv.Outcome{unknown, unknown, unknown}},
		{"rejected before it was sent", fmt.Errorf("call: %w", kv.ErrBusy), []kv.Outcome{not, not, not}},
		{"an unknown error", errors.New("what"), []kv.Outcome{unknown, unknown, unknown}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := writeOutcomes(c.err, 3); !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// Only writes that were or may have been applied become operations.
func TestFailedWriteBecomesOperations(t *testing.T) {
	w := &worker{history: check.NewHistory(), tally: NewTally(), keys: newHotKeys("k", hotCount), counters: newHotKeys("c", counterCount)}
	w.process = w.history.NewProcess()
	failed := &kv.BatchError{
		Outcomes: []kv.Outcome{kv.OutcomeApplied, kv.OutcomeNotApplied, kv.OutcomeUnknown}, Err: fmt.Errorf("%w: lost", kv.ErrUnknown),
	}
	call := w.history.Now()
	err := w.hasWritten("set-many", Route{Name: "n2"}, call, failed, []check.Operation{
		{Kind: check.Set, Key: "k00001", Value: "1"}, {Kind: check.Set, Key: "k00002", Value: "2"}, {Kind: check.Set, Key: "k00003", Value: "3"},
	})
	if !errors.Is(err, kv.ErrUnknown) {
		t.Errorf("got error %v, want the call's", err)
	}
	got := w.history.Operations()
	if len(got) != 2 {
		t.Fatalf("got %d operations %v, want those on k00001 and k00003", len(got), got)
	}
	for i, key := range []string{"k00001", "k00003"} {
		op := got[i]
		known := i == 0
		if op.Key != key || op.Call != call || (op.Return != check.Never) != known || (op.Why == "") != known || op.Process != 0 || op.Via != "n2" || op.Batch != 1 {
			t.Errorf("operation %d is %+v, want key %s of call 1, process 0, via n2, known outcome: %v", i, op, key, known)
		}
	}
	if w.process != 1 {
		t.Errorf("after an unknown outcome the process is %d, want 1", w.process)
	}
	if n := w.keys.inUse[3].unknown; n != 1 {
		t.Errorf("key k00003 has %d unknown writes, want 1", n)
	}
	if want := [resultCount]int{resultUnknown: 1}; len(w.tally.calls) != 1 || *w.tally.calls["set-many"] != want {
		t.Errorf("got the tally\n%v, want one set-many with unknown outcome", w.tally)
	}
}

func TestUsedUpKeysAreReplaced(t *testing.T) {
	k := newHotKeys("k", hotCount)
	r := rand.New(rand.NewPCG(1, 2))
	for range keyUnknown {
		k.unknown("k00000")
	}
	seen := make(map[string]int)
	for range keyOperations * hotCount {
		picked := k.pick(r, maxKeys)
		slices.Sort(picked)
		if len(slices.Compact(picked)) != maxKeys {
			t.Fatalf("picked %q, want %d different keys", picked, maxKeys)
		}
		for _, key := range picked {
			seen[key]++
		}
	}
	if n := seen["k00000"]; n != 0 {
		t.Errorf("a key with %d unknown writes was used %d more times", keyUnknown, n)
	}
	for key, n := range seen {
		if n > keyOperations {
			t.Errorf("key %s was used %d times, want at most %d", key, n, keyOperations)
		}
	}
	if all := k.all(); len(all) < (maxKeys-1)*hotCount || len(all) != len(seen)+1 {
		t.Errorf("got %d keys, of which %d were used; want many, and all but k00000 used", len(all), len(seen))
	}
}
