package main

import (
	"slices"
	"strings"
	"testing"
)

func TestParseSteps(t *testing.T) {
	if got, err := parseSteps(list{"0.1", "10"}); err != nil || !slices.Equal(got, []float64{0.1, 10}) {
		t.Errorf("got %v, %v, want 0.1 and 10", got, err)
	}
	for _, bad := range []string{"", "x", "0", "-1", "NaN", "Inf", "1,1", "2,1"} {
		if _, err := parseSteps(strings.Split(bad, ",")); err == nil {
			t.Errorf("--steps %q was accepted", bad)
		}
	}
}

func TestLogTicksEncloseTheValues(t *testing.T) {
	for _, c := range []struct{ values, want []float64 }{
		{[]float64{60, 990}, []float64{50, 100, 200, 500, 1000}},
		{[]float64{100}, []float64{100, 200}},
	} {
		if got := logTicks(c.values); !slices.Equal(got, c.want) {
			t.Errorf("ticks for %v: got %v, want %v", c.values, got, c.want)
		}
	}
}
