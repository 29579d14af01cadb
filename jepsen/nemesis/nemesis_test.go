//go:build linux

package nemesis

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/disk"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/sharding"
)

func TestPlansComeFromTheSeed(t *testing.T) {
	names := func(seed uint64) (out []string) {
		n := &Nemesis{Nodes: []*testbed.Node{{}, {}, {}}, AtOnce: 3, First: KillAll}
		if err := n.choose(); err != nil {
			t.Fatal(err)
		}
		random := rand.New(rand.NewPCG(seed, 0))
		for round := range 50 {
			for _, p := range n.plan(random, round) {
				out = append(out, p.kind.name)
			}
		}
		return out
	}
	first := names(1)
	if first[0] != KillAll || !slices.Equal(first, names(1)) || slices.Equal(first, names(2)) || len(first) < 60 {
		t.Errorf("50 rounds: %q", first)
	}
	for _, name := range first {
		if name == Halves || name == PowerAll || name == CrashPoint {
			t.Errorf("%s was planned, which is impossible without a network, disks and crash points", name)
		}
	}
}

func TestTheNextRoundWaitsForQuickWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for slowFor, want := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: stuckTime} {
			n := &Nemesis{
				Recovered:  func(context.Context) error { return nil },
				AwaitQuick: func(ctx context.Context) { wait.For(ctx, slowFor) },
			}
			began := time.Now()
			if err := n.recovered(t.Context()); err != nil || time.Since(began) != want {
				t.Errorf("writes are slow for %v: got %v after %v, want no error after %v", slowFor, err, time.Since(began), want)
			}
		}
	})
}

func TestFaultsAreKnown(t *testing.T) {
	nodes := []*testbed.Node{{}, {}, {}}
	for what, n := range map[string]*Nemesis{
		"an unknown kind":           {Nodes: nodes, Kinds: []string{"earthquake"}},
		"an unknown first":          {Nodes: nodes, First: "earthquake"},
		"one that needs a network":  {Nodes: nodes, Kinds: []string{Halves}},
		"one that needs more nodes": {Nodes: nodes, Kinds: []string{Ring}},
	} {
		if _, err := n.Run(context.Background()); err == nil {
			t.Errorf("%s was accepted", what)
		}
	}
	seen := make(map[string]bool)
	for _, k := range kinds() {
		if seen[k.name] || k.weight <= 0 || k.do == nil {
			t.Errorf("kind %q is a duplicate or incomplete", k.name)
		}
		seen[k.name] = true
	}
}

// A fault cannot use what another one holds, and releases everything in the end.
func TestFaultsDoNotShare(t *testing.T) {
	n := &Nemesis{Now: stopwatch(), held: make(map[string]bool), doing: make(map[*injection]string)}
	inner := planned{kind: kind{name: "inner", do: func(j *injection) error { return j.hold("b", "a") }}}
	outer := planned{kind: kind{name: "outer", do: func(j *injection) error {
		if err := j.hold("a"); err != nil {
			return err
		}
		return n.do(context.Background(), 0, inner)
	}}}
	for round := 1; round <= 2; round++ {
		if err := n.do(context.Background(), 0, outer); err != nil {
			t.Fatal(err)
		}
		if faults, _ := n.Progress(); faults != round || n.Skipped() != round || len(n.held) != 0 {
			t.Errorf("round %d: %d faults, %d skipped, %v held", round, faults, n.Skipped(), n.held)
		}
	}
}

// stopwatch returns a clock that starts now.
func stopwatch() func() int64 {
	began := time.Now()
	return func() int64 { return int64(time.Since(began)) }
}

func TestChangesOfTheLayoutComeFirstAndNotAlone(t *testing.T) {
	for _, releases := range [][]testbed.Program{nil, {{Release: "old"}}} {
		n := &Nemesis{Nodes: []*testbed.Node{{}, {}, {}}, AtOnce: 3, Admin: new(client.Client), Releases: releases}
		if err := n.choose(); err != nil {
			t.Fatal(err)
		}
		random := rand.New(rand.NewPCG(1, 0))
		var firsts []string
		for round := range 200 {
			faults := n.plan(random, round)
			firsts = append(firsts, faults[0].kind.name)
			if ChangesLayout(faults[0].kind.name) && len(faults) == 1 || slices.ContainsFunc(faults[1:], func(p planned) bool { return ChangesLayout(p.kind.name) }) {
				t.Errorf("round %d: %v", round, faults)
			}
		}
		if firsts[0] != AddNode || firsts[1] != Split {
			t.Errorf("with releases %v, the rounds begin with %q", releases, firsts)
		}
	}
}

func TestBurstsComeFirst(t *testing.T) {
	want := []string{AllFullAtLimits, OneFullAtLimits, CrashAtLimits}
	for _, releases := range [][]testbed.Program{nil, {{Release: "old"}}} {
		n := &Nemesis{
			Nodes: []*testbed.Node{{Disk: new(disk.Disk)}}, Admin: new(client.Client), Releases: releases,
			Burst: func(context.Context, func() error) error { return nil }, Kinds: append([]string{KillAll}, want...),
		}
		if err := n.choose(); err != nil {
			t.Fatal(err)
		}
		random := rand.New(rand.NewPCG(1, 0))
		for round, name := range want {
			if got := n.plan(random, round)[0].kind.name; got != name {
				t.Errorf("with releases %v, round %d begins with %q", releases, round, got)
			}
		}
	}
}

func TestBurstsRunOnlyOnRequest(t *testing.T) {
	n := &Nemesis{
		Nodes: []*testbed.Node{{Disk: new(disk.Disk)}}, Admin: new(client.Client),
		Burst: func(context.Context, func() error) error { return nil },
	}
	n.findPossible()
	byDefault := map[string]bool{AllFullAtLimits: false, OneFullAtLimits: false, CrashAtLimits: false, DiskFull: true}
	for name, want := range byDefault {
		if got := slices.ContainsFunc(n.possible, func(k kind) bool { return k.name == name }); got != want {
			t.Errorf("the default run has %q: got %v, want %v", name, got, want)
		}
	}
}

func TestFaultsBeginWhenAChangeIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Nemesis{Now: stopwatch(), held: make(map[string]bool), doing: make(map[*injection]string)}
		split := kind{name: Split, do: func(j *injection) error {
			time.Sleep(5 * time.Second)
			j.accepted(3)
			time.Sleep(2 * time.Second)
			return nil
		}}
		other := kind{name: Pause, do: func(j *injection) error { return j.hold("a") }}
		if err := n.round(context.Background(), 0, []planned{{kind: split}, {kind: other, after: time.Second}}); err != nil {
			t.Fatal(err)
		}
		if got := n.faults; len(got) != 2 || got[0].Begin != int64(6*time.Second) || got[1].Begin != int64(5*time.Second) {
			t.Errorf("got %+v, want a pause one second after the split was accepted", got)
		}
	})
}

func TestGrowthIsCounted(t *testing.T) {
	const nodes, shards = 3, 6
	first := mapWith(nodes, shards)
	got := GrowthOf(first, mapWith(nodes+1, shards+3), []Record{
		{Kind: AddNode, Round: 0, End: 5}, {Kind: Pause, Round: 0, Begin: 4},
		{Kind: Split, Round: 1, End: 7}, {Kind: Pause, Round: 1, Begin: 8},
		{Kind: Split, Round: 2, Void: true},
		{Kind: RemoveNode, Round: 3}, {Kind: AddNode, Round: 4},
	})
	if want := (Growth{Splits: 3, Requested: 1, Added: 2, Removed: 1, Disturbed: 1, Refused: 1}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	if err := got.Missing([]string{Split, AddNode}); err != nil {
		t.Fatal(err)
	}
	automatic := GrowthOf(first, mapWith(nodes, shards+2), []Record{{Kind: Split, Void: true}})
	for _, kind := range []string{Split, SplitCrash, AddNode} {
		if automatic.Missing([]string{kind}) == nil {
			t.Errorf("%v is enough for %q", automatic, kind)
		}
	}
}

// mapWith returns a map that has only its numbers of nodes and shards.
func mapWith(nodes, shards int) *sharding.Map {
	return &sharding.Map{Nodes: make([]sharding.Node, nodes), Groups: make([]sharding.Group, shards)}
}
