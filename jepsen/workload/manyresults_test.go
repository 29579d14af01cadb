package workload

import (
	"errors"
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
