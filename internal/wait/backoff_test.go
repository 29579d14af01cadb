package wait

import (
	"testing"
	"time"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	var b Backoff
	for range 2 {
		for i, want := range []time.Duration{3, 6, 12, 20, 20} {
			if got := b.Next(3, 20); got != want {
				t.Errorf("pause %d: got %v, want %v", i, got, want)
			}
		}
		b.Reset()
	}
}
