package main

import "testing"

func TestRecoverySeconds(t *testing.T) {
	for _, c := range []struct {
		shares  []float64
		seconds int
		ok      bool
	}{
		{[]float64{1, 1}, 0, false},
		{[]float64{1, 0.7, 1}, 0, true},
		{[]float64{0.1, 0.5, 1, 1, 1, 1}, 3, true},
		{[]float64{1, 1, 1, 0.5, 0.5, 1, 1}, 6, false},
	} {
		if seconds, ok := recoverySeconds(c.shares); seconds != c.seconds || ok != c.ok {
			t.Errorf("%v: got %d, %v; want %d, %v", c.shares, seconds, ok, c.seconds, c.ok)
		}
	}
}
