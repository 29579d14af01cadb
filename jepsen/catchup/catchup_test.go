//go:build linux

package catchup

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// memory is a store whose writes first call beforeSet.
type memory struct {
	beforeSet func() error

	mu    sync.Mutex
	pairs map[string][]byte
}

func (m *memory) SetMany(_ context.Context, pairs []kv.Pair) error {
	if err := m.beforeSet(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range pairs {
		m.pairs[p.Key] = p.Value
	}
	return nil
}

func (m *memory) GetMany(_ context.Context, keys []string) ([]*kv.Pair, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	pairs := make([]*kv.Pair, len(keys))
	for i, key := range keys {
		if value, found := m.pairs[key]; found {
			pairs[i] = &kv.Pair{Key: key, Value: value}
		}
	}
	return pairs, nil
}

func (m *memory) Keys(context.Context, string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, key := range slices.Sorted(maps.Keys(m.pairs)) {
			if !yield(key, nil) {
				return
			}
		}
	}
}

// filled returns a dataset of 250 pairs, which is more than two batches.
func filled(t *testing.T) (*dataset, *memory) {
	m := &memory{pairs: make(map[string][]byte), beforeSet: func() error { return nil }}
	d := &dataset{shape: single, store: m, fail: func(err error) { t.Error(err) }, versions: make([]uint32, 250)}
	testkit.Must(t, d.write(t.Context(), 0, len(d.versions)))
	return d, m
}

func TestAnAuditFindsEveryKindOfLoss(t *testing.T) {
	last := keyOf(127) // in the last batch, which is incomplete
	for want, damage := range map[string]func(*dataset, *memory){
		"is missing":             func(_ *dataset, m *memory) { delete(m.pairs, last) },
		"has never been written": func(_ *dataset, m *memory) { m.pairs[keyOf(250)] = nil },
		"does not have the value of its last write": func(d *dataset, m *memory) {
			old := m.pairs[last]
			testkit.Must(t, d.write(t.Context(), 127, 1))
			m.pairs[last] = old
		},
	} {
		d, m := filled(t)
		testkit.Must(t, d.audit(t.Context()))
		damage(d, m)
		if err := d.audit(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a key that %s", err, want)
		}
	}
}

func TestAFailedWriteCountsAndIsRepeated(t *testing.T) {
	d, m := filled(t)
	failed := 0
	d.fail = func(error) { failed++ }
	m.beforeSet = func() error {
		if failed == 0 {
			return errors.New("refused")
		}
		return nil
	}
	testkit.Must(t, d.write(t.Context(), 0, 1))
	testkit.Must(t, d.audit(t.Context()))
	if failed != 1 {
		t.Errorf("%d failed calls, want 1", failed)
	}
}

func TestAStallDelaysEveryCallThatWasDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, m := filled(t)
		began := time.Now()
		m.beforeSet = func() error {
			time.Sleep(time.Until(began.Add(5 * time.Second)))
			return nil
		}
		load := new(run).startSteady(t.Context(), d, 100)
		time.Sleep(10*time.Second - time.Millisecond)
		writes := latencies(load.stop(), true, began, time.Now())
		// Each caller's last turn may be a write or a read.
		if n := len(writes); n < 1000-callers/2 || n > 1000+callers/2 {
			t.Fatalf("%d writes in 10 s, want about 1000", n)
		}
		if got := writes[len(writes)*3/4]; (got - 2500*time.Millisecond).Abs() > 250*time.Millisecond {
			t.Errorf("the third quartile is %v, want about half of the stall of 5 s", got)
		}
	})
}

func TestAPercentileOfNoCallsMissesItsTarget(t *testing.T) {
	if row := slowdown("set", []time.Duration{time.Millisecond}, nil); !row.Missed {
		t.Errorf("got %v, want a miss", row)
	}
}
