package check

import (
	"fmt"
	"testing"
	"time"
)

func TestEveryGapNeedsAJustifiedCause(t *testing.T) {
	stamp := func(s float64) string { return second(s).UTC().Format(time.RFC3339Nano) }
	gap := func(from float64, cause string) string {
		return fmt.Sprintf("%s gap after %s (%s): text\n", stamp(from+5), stamp(from), cause)
	}
	down := stamp(101) + " TEST: SIGKILL\n" + stamp(104) + " continuing the archive in a/\n"
	for _, c := range []struct {
		name, log string
		effects   []Effect // of faults at the start of the gap
		ok        bool
	}{
		{"no cause", down, []Effect{Outage}, false},
		{"no fault", gap(100, "overflow"), nil, false},
		{"a failover loses changes", gap(100, "restart"), []Effect{Failover}, false},
		{"a failover loses times", gap(100, "undated"), []Effect{Failover}, false},
		{"two failovers", gap(100, "undated"), []Effect{Failover, Failover}, true},
		{"a power cut", gap(100, "restart"), []Effect{Outage}, true},
		{"a flood", down + gap(100, "overflow"), nil, true},
		{"no node has restarted", down + gap(100, "restart"), nil, false},
		{"a rolling restart while the process is down", down + gap(100, "restart"), []Effect{Failover}, true},
		{"a rollback", gap(100, "rollback"), []Effect{Outage}, false},
		{"a second gap hides in the first", gap(100, "restart") + gap(130, "overflow"), []Effect{Outage}, false},
	} {
		var faults []Disturbance
		for _, e := range c.effects {
			faults = append(faults, Disturbance{Period: Period{second(101), second(103)}, Effect: e})
		}
		text, err := Gaps([]Period{{second(0), second(100)}, {second(150), second(200)}}, c.log, faults)
		if (err == nil) != c.ok {
			t.Errorf("%s: got %v, want success: %t%s", c.name, err, c.ok, text)
		}
	}
}
