package local

import (
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func firstFaults(t *testing.T, f Faults, nodes, n int) (faults []scheduledFault) {
	t.Helper()
	s, err := newSchedule(f, nodes)
	testkit.Must(t, err)
	for range n {
		faults = append(faults, s.next(2*nodes))
	}
	return faults
}

func TestTheSeedDeterminesTheSchedule(t *testing.T) {
	first := firstFaults(t, Faults{Seed: 1}, 3, 50)
	if !slices.Equal(first, firstFaults(t, Faults{Seed: 1}, 3, 50)) {
		t.Error("the same seed gives another schedule")
	}
	if slices.Equal(first, firstFaults(t, Faults{Seed: 2}, 3, 50)) {
		t.Error("another seed gives the same schedule")
	}
}

func TestEachRoundHasEveryKindOnce(t *testing.T) {
	for _, c := range []struct {
		nodes       int
		kinds, want string
	}{
		{3, "", "disconnect full-disks kill lost-answer lost-request partition pause shard slow"},
		{1, "", "disconnect full-disks kill lost-answer lost-request pause shard"},
		{3, "slow kill slow", "kill slow"},
	} {
		size := len(strings.Fields(c.want))
		for round := range slices.Chunk(firstFaults(t, Faults{Kinds: strings.Fields(c.kinds)}, c.nodes, 5*size), size) {
			var kinds []string
			for _, f := range round {
				kinds = append(kinds, f.kind)
			}
			slices.Sort(kinds)
			if got := strings.Join(kinds, " "); got != c.want {
				t.Errorf("%d nodes and the kinds %q: a round has %s, want %s", c.nodes, c.kinds, got, c.want)
			}
		}
	}
}
