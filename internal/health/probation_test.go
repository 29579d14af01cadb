package health

import (
	"testing"
	"time"
)

func TestAProbationDoublesAndIsForgotten(t *testing.T) {
	var p Probation
	now := time.Now()
	for i, step := range []struct{ after, want time.Duration }{
		{0, 15 * time.Second}, {10 * time.Second, 30 * time.Second}, {time.Minute, time.Minute},
		{62 * time.Minute, time.Minute}, {24 * time.Hour, 15 * time.Second},
	} {
		now = now.Add(step.after)
		if got := p.Relapse(now); got != step.want || !p.Lasts(now.Add(got-1)) || p.Lasts(now.Add(got)) {
			t.Errorf("relapse %d: got %v, want %v", i+1, got, step.want)
		}
	}

	for range 20 {
		p.Relapse(now)
	}
	if got := p.Relapse(now); got != 16*time.Minute {
		t.Errorf("got %v, want at most 16 minutes", got)
	}
}
