package health

import (
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/sharding"
)

func TestShardsAreSaturatedOnlyBesideIdleCores(t *testing.T) {
	for name, c := range map[string]struct {
		applying [windowSamples]float64
		cores    float64
		late     time.Duration
		want     []sharding.Shard
	}{
		"saturated":            {[...]float64{0.9, 0.9, 0.1, 0.9, 0.9}, 3, 0, []sharding.Shard{1}},
		"a burst":              {[...]float64{0.1, 0.1, 1, 1, 1}, 3, 0, nil},
		"all cores are busy":   {[...]float64{1, 1, 1, 1, 1}, 7, 0, nil},
		"neighbours take them": {[...]float64{1, 1, 1, 1, 1}, 3, 5 * time.Millisecond, nil},
	} {
		var w Window
		var r *Report
		for _, share := range c.applying {
			r = w.Add(Sample{Processor: c.late, Work: Work{Cores: c.cores, MaxCores: 8}, Applying: map[sharding.Shard]float64{1: share, 2: 0.2}})
		}
		if got := (Reports{"n1": r}).Saturated(); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestLateTimersExplainABacklog(t *testing.T) {
	if new(Congestion).Observe(&Report{Backlog: 0.9, Processor: Range{High: 0.01}, Work: Work{NetBytes: 100e6}}) {
		t.Error("a node that is short of processor time counts as congested")
	}
}

func TestCongestionLastsUntilTheLoadFalls(t *testing.T) {
	var c Congestion
	for _, phase := range []struct {
		name             string
		reports          int
		backlog, traffic float64
		want             bool
	}{
		{"bursts", 100, 0.3, 100e6, false},
		{"the limit", 1, 0.9, 180e6, true},
		{"spread leaders", 1000, 0, 60e6, true},
		{"a short pause", calmReports - 1, 0, 1e6, true},
		{"the load returns", 1, 0, 60e6, true},
		{"another pause", calmReports - 1, 0, 30e6, true},
		{"its end", 1, 0, 30e6, false},
		{"more load", 100, 0, 100e6, false},
	} {
		for range phase.reports {
			if got := c.Observe(&Report{Backlog: phase.backlog, Work: Work{NetBytes: phase.traffic}}); got != phase.want {
				t.Fatalf("%s: got %v, want %v", phase.name, got, phase.want)
			}
		}
	}
}

func TestLeadingDoesNotExcuseASlowProcessor(t *testing.T) {
	follower := &Report{Work: Work{Cores: 2, MaxCores: 16}}
	for cores, excused := range map[float64]bool{3: false, 6: true} {
		c := candidate{own: &Report{Leads: true, Work: Work{Cores: cores, MaxCores: 16}}, peers: []*Report{follower, follower}}
		if got := c.busyProcessor(); got != excused {
			t.Errorf("a leader that uses %v cores beside followers with 2: excused is %v, want %v", cores, got, excused)
		}
	}
}
