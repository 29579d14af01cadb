package workload

import (
	"errors"
	"sync/atomic"
	"testing"
)

func TestEnoughBatchesMustSucceed(t *testing.T) {
	type counts = [resultCount]int
	good := counts{resultOK: 90, resultFailed: 10}
	for _, c := range []struct {
		name              string
		swaps, increments counts
		want              error
	}{
		{"most succeed", good, good, nil},
		{"most swaps fail", counts{resultOK: 200, resultFailed: 800}, good, errVacuous},
		{"most increments are in doubt", good, counts{resultOK: 200, resultUnknown: 800}, errVacuous},
		{"hardly any calls", good, counts{resultOK: 3}, errVacuous},
	} {
		tally := &Tally{calls: map[string]*counts{"set-many": &good, swapManyCall: &c.swaps, incrementManyCall: &c.increments}}
		if _, err := tally.CheckBatches(10); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

// The load and the faults change with the upgrade, so earlier calls are no measure of later ones.
func TestBatchesAreComparedWithThoseOfTheSamePeriod(t *testing.T) {
	for _, c := range []struct {
		name                        string
		earlySets, lateSets, others int // the percentages of calls that succeed
		want                        error
	}{
		{"all calls slow down", 100, 60, 60, nil},
		{"only swaps and increments fail", 40, 100, 60, errVacuous},
	} {
		w := &worker{tally: NewTally(), oldFormat: new(atomic.Bool)}
		send := func(name string, calls, percentOK int) {
			for i := range calls {
				ended := resultUnknown
				if i%100 < percentOK {
					ended = resultOK
				}
				w.tally.count(w.tallyName(name), ended)
			}
		}
		w.oldFormat.Store(true)
		send(setManyCall, 5000, c.earlySets)
		send(swapManyCall, 200, 0)
		w.oldFormat.Store(false)
		send(setManyCall, 1000, c.lateSets)
		send(swapManyCall, 400, c.others)
		send(incrementManyCall, 400, c.others)
		if _, err := w.tally.CheckBatches(100); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}
