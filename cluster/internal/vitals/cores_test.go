package vitals

import (
	"math"
	"testing"
	"time"
)

func TestAvailableCores(t *testing.T) {
	const ms = time.Millisecond
	var cores availableCores
	now := tick{at: time.Unix(1, 0)}
	for _, step := range []struct {
		what              string
		lasts, late       time.Duration
		used, quota, want float64
	}{
		{"an idle node", time.Second, 0, 0.01, 8, 8},
		{"an idle node on a busy machine", time.Second, 50 * ms, 0.01, 8, 8},
		{"a working node", time.Second, 0, 0.2, 8, 8},
		{"two pauses of the machine", 2 * timerInterval, 50 * ms, 0.2, 8, 8},
		{"after the pauses", 2 * time.Second, 0, 0.2, 8, 8},
		{"a node that is throttled", time.Second / 2, 50 * ms, 0.25, 8, 0.25},
		{"with paced work", recoveryTime, 0, 0.1, 8, 0.5},
		{"with more work than before", time.Second / 2, 0, 1, 8, 1},
		{"after some idle minutes", 2 * time.Minute, 0, 0.01, 8, 8},
		{"with a lower quota", timerInterval, 0, 0.01, 0.5, 0.5},
	} {
		var got float64
		for range step.lasts / timerInterval {
			now = tick{now.at.Add(timerInterval), now.processor + time.Duration(step.used*float64(timerInterval))}
			got = cores.add(now, step.late, step.quota)
		}
		if math.Abs(got/step.want-1) > 0.02 {
			t.Errorf("%s: got %.3f cores, want %v", step.what, got, step.want)
		}
	}
}
