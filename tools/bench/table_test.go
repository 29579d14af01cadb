package main

import "testing"

func TestFiguresAreRounded(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.0347: "0.035", 0.1: "0.10", 0.996: "1.0", 9.96: "10", 19.71: "20", 15_491: "15,000"} {
		if got := rounded(v, 2); got != want {
			t.Errorf("rounded(%v, 2) = %q, want %q", v, got, want)
		}
	}
}

func TestTheWorstWindowMayBeginAtAnySecond(t *testing.T) {
	written := []int64{0}
	for second := range 2 * windowSeconds {
		rate := int64(100)
		if second >= 5 && second < 5+windowSeconds {
			rate = 20
		}
		written = append(written, written[second]+rate)
	}
	if got := worstWindow(written); got != 20 {
		t.Errorf("worst window: %v keys/s, want 20", got)
	}
	if got := worstWindow(written[:windowSeconds]); got != 0 {
		t.Errorf("worst window of a shorter run: %v keys/s, want 0", got)
	}
}

func TestMedian(t *testing.T) {
	if odd, even := median([]float64{9, 1, 2}), median([]float64{4, 2}); odd != 2 || even != 3 {
		t.Errorf("got medians %v and %v, want 2 and 3", odd, even)
	}
}
