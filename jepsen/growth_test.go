//go:build unix

package jepsen

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/sharding"
)

// layoutOf returns the first map of a cluster.
func layoutOf(t *testing.T, nodes, shards int) *sharding.Map {
	t.Helper()
	var all []sharding.Node
	for i := range nodes {
		all = append(all, sharding.Node{ID: sharding.NodeID(nodeName(i)), Storage: uint64(i + 1), Addr: "127.0.0.1:1"})
	}
	m, err := sharding.Found(1, all, shards, 0)
	must(t, err)
	return m
}

// halved returns a map in which a shard has split with the entry born.
func halved(t *testing.T, m *sharding.Map, shard sharding.Shard, born uint64) *sharding.Map {
	t.Helper()
	m, err := m.WithReserved(shard, m.Group(shard).Range.Middle())
	must(t, err)
	m, err = m.WithPublished(shard, born)
	must(t, err)
	return m
}

func TestChangesOfTheLayoutComeFirstAndNotAlone(t *testing.T) {
	for _, releases := range [][]Program{nil, {{Release: "old"}}} {
		n := &Nemesis{Nodes: []*Node{{}, {}, {}}, AtOnce: 3, Admin: new(client.Client), Releases: releases}
		must(t, n.choose())
		random := rand.New(rand.NewPCG(1, 0))
		var firsts []string
		for round := range 200 {
			faults := n.plan(random, round)
			firsts = append(firsts, faults[0].kind.name)
			if changesLayout(faults[0].kind.name) && len(faults) == 1 || slices.ContainsFunc(faults[1:], func(p planned) bool { return changesLayout(p.kind.name) }) {
				t.Errorf("round %d: %v", round, faults)
			}
		}
		if firsts[0] != AddNode || releases == nil && firsts[1] != Split || releases != nil && slices.Contains(firsts, Split) {
			t.Errorf("with releases %v, the rounds begin with %q", releases, firsts)
		}
	}
}

func TestFaultsBeginWhenAChangeIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Nemesis{History: NewHistory(), held: make(map[string]bool), doing: make(map[*injection]string)}
		split := kind{name: Split, do: func(j *injection) error {
			time.Sleep(5 * time.Second)
			j.accepted(3)
			time.Sleep(2 * time.Second)
			return nil
		}}
		other := kind{name: Pause, do: func(j *injection) error { return j.hold("a") }}
		must(t, n.round(context.Background(), 0, []planned{{kind: split}, {kind: other, after: time.Second}}))
		if got := n.faults; len(got) != 2 || got[0].Begin != 6*second || got[1].Begin != 5*second {
			t.Errorf("got %+v, want a pause one second after the split was accepted", got)
		}
	})
}

func TestGrowthIsCounted(t *testing.T) {
	first := layoutOf(t, 3, 6)
	got := growthOf(first, layoutOf(t, 4, 9), []Fault{
		{Kind: AddNode, Round: 0, End: 5}, {Kind: Pause, Round: 0, Begin: 4},
		{Kind: Split, Round: 1, End: 7}, {Kind: Pause, Round: 1, Begin: 8},
		{Kind: Split, Round: 2, Void: true},
		{Kind: RemoveNode, Round: 3}, {Kind: AddNode, Round: 4},
	})
	if want := (Growth{Splits: 3, Requested: 1, Added: 2, Removed: 1, Disturbed: 1, Refused: 1}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	must(t, got.missing([]string{Split, AddNode}))
	automatic := growthOf(first, layoutOf(t, 3, 8), []Fault{{Kind: Split, Void: true}})
	for _, kind := range []string{Split, SplitCrash, AddNode} {
		if automatic.missing([]string{kind}) == nil {
			t.Errorf("%v is enough for %q", automatic, kind)
		}
	}
}

// A write that is in no log may be in the truncated part of the log of a child, or of its parent.
func TestWritesAreResolvedOnlyInCompleteLanes(t *testing.T) {
	m := halved(t, layoutOf(t, 3, 6), 1, 40)
	for _, c := range []struct {
		first map[uint32]uint64
		want  bool
	}{
		{map[uint32]uint64{1: 1, 7: 41, 2: 9}, true},
		{map[uint32]uint64{1: 1, 7: 42}, false},
		{map[uint32]uint64{1: 2, 7: 41}, false},
		{map[uint32]uint64{1: 1}, false},
	} {
		for _, seen := range []uint32{1, 7} {
			log := &commitLog{layout: m, first: c.first, shards: map[string]uint32{"k": seen}}
			if got := log.lacks(&Operation{Kind: Set, Key: "k", Value: "v"}); got != c.want {
				t.Errorf("logs begin at %v, key seen in shard %d: got %v, want %v", c.first, seen, got, c.want)
			}
		}
	}
}

func TestProbesReachNarrowShards(t *testing.T) {
	const bucket = 7
	slots := []int{-1, sharding.Slots}
	for _, p := range probePairs(bucket) {
		slots = append(slots, int(sharding.SlotOf(sharding.HashString(bucket, p.Key))))
	}
	slices.Sort(slots)
	for i, slot := range slots[1:] {
		if slot-slots[i] > narrowest {
			t.Errorf("no probe between slots %d and %d", slots[i], slot)
		}
	}
}
