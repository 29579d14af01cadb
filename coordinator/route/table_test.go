package route

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/manykv/manykv/sharding"
)

func foundMap(epoch uint64, nodes, shards, replicas int) *sharding.Map {
	all := make([]sharding.Node, nodes)
	for i := range all {
		all[i] = sharding.Node{ID: sharding.NodeID(fmt.Sprintf("n%d", i+1)), Addr: fmt.Sprintf("host:%d", i+1)}
	}
	m, err := sharding.Found(1, all, shards, replicas)
	if err != nil {
		panic(err)
	}
	m.Epoch = epoch
	return m
}

// mapOf returns a map of an epoch, with one shard per list of replicas.
func mapOf(epoch uint64, replicas ...[]sharding.NodeID) *sharding.Map {
	m := foundMap(epoch, 4, len(replicas), 1)
	for i := range replicas {
		m.Groups[i].Replicas = replicas[i]
	}
	return m
}

func TestLeadersAreKept(t *testing.T) {
	var r Router
	if r.Map() != nil {
		t.Fatalf("there is a map before any came")
	}
	first := r.use(mapOf(3, []sharding.NodeID{"n1", "n2", "n3"}, []sharding.NodeID{"n2", "n3", "n1"}))
	if first.Leader(1) != "n1" || first.Leader(2) != "n1" {
		t.Errorf("%s and %s lead, want the first node of their succession", first.Leader(1), first.Leader(2))
	}
	if !first.SetLeader(1, "n3") || !first.SetLeader(2, "n2") || first.SetLeader(2, "n4") {
		t.Errorf("a replica can lead and another node cannot")
	}
	for _, old := range []uint64{1, 3} {
		if got := r.use(mapOf(old, []sharding.NodeID{"n4"})); got != first {
			t.Errorf("a map of epoch %d replaced one of epoch 3", old)
		}
	}

	// Leaders are carried over by name, not by position. A shard that lost its leader begins with
	// the first node of its succession, and so does a new one.
	next := r.use(mapOf(4, []sharding.NodeID{"n4", "n2", "n3"}, []sharding.NodeID{"n4", "n1"}, []sharding.NodeID{"n3"}))
	if next != r.Current() || next.Leader(1) != "n3" || next.Leader(2) != "n4" || next.Leader(3) != "n3" {
		t.Errorf("%s, %s and %s lead, want n3, n4 and n3", next.Leader(1), next.Leader(2), next.Leader(3))
	}
	if fewer := r.use(mapOf(5, []sharding.NodeID{"n1", "n3"})); fewer.Leader(1) != "n3" {
		t.Errorf("%s leads, want n3", fewer.Leader(1))
	}
}

func TestSuspicionMovesOn(t *testing.T) {
	var r Router
	table := r.use(mapOf(1, []sharding.NodeID{"n1", "n2", "n3"}))
	for _, step := range []struct {
		suspect, leader sharding.NodeID
	}{
		{"n1", "n2"},
		{"n1", "n2"}, // another caller has already found out
		{"n4", "n2"}, // no replica
		{"n2", "n3"},
		{"n1", "n3"}, // long outdated
		{"n3", "n1"}, // and back to the beginning
	} {
		table.Suspect(1, step.suspect)
		if table.Leader(1) != step.leader {
			t.Fatalf("after suspecting %s %s leads, want %s", step.suspect, table.Leader(1), step.leader)
		}
	}
	for _, step := range []struct {
		asked, hint sharding.NodeID
		help        bool
		leader      sharding.NodeID
	}{
		{"n1", "n3", true, "n3"},
		{"n3", "", false, "n1"},
		{"n1", "n1", false, "n2"},
		{"n2", "n4", false, "n3"},
	} {
		if got := table.Redirect(1, step.asked, step.hint); got != step.help || table.Leader(1) != step.leader {
			t.Fatalf("%s points at %q: %v, now %s leads; want %v, %s", step.asked, step.hint, got, table.Leader(1), step.help, step.leader)
		}
	}
	if !table.Holds(1, "n2") || table.Holds(1, "n4") {
		t.Errorf("n2 has a replica, n4 has none")
	}
}

// A node that is joining a shard may lead it before it is one of its replicas.
func TestTheNodeThatJoinsMayLead(t *testing.T) {
	var r Router
	m := mapOf(1, []sharding.NodeID{"n1", "n2"})
	m.Groups[0].Adding, m.Groups[0].Removing = "n3", "n1"
	table := r.use(m)
	if !table.Redirect(1, "n1", "n3") || table.Leader(1) != "n3" {
		t.Fatalf("%s leads, want n3", table.Leader(1))
	}
	table.Suspect(1, "n3")
	if table.Leader(1) != "n1" {
		t.Errorf("after suspecting n3 %s leads, want n1", table.Leader(1))
	}
	if table.Holds(1, "n3") {
		t.Error("n3 is asked for reads of what it may not have yet")
	}
	table.SetLeader(1, "n3")
	if next := r.use(mapOf(2, []sharding.NodeID{"n3", "n2"})); next.Leader(1) != "n3" {
		t.Errorf("after the move %s leads, want n3", next.Leader(1))
	}
}

// All methods of a Router may run concurrently; the newest map wins.
func TestRoutesAreSafeForConcurrentUse(t *testing.T) {
	const epochs = 200
	var r Router
	r.use(foundMap(1, 4, 6, 3))
	var all sync.WaitGroup
	for worker := range 4 {
		all.Go(func() {
			var seen uint64
			for i := range epochs {
				table := r.use(foundMap(uint64(i+worker), 4, 1+(i+worker)%6, 3))
				if table.Map.Epoch < seen || table.Map.Epoch < uint64(i+worker) {
					t.Errorf("the map of epoch %d after that of %d", table.Map.Epoch, seen)
				}
				seen = table.Map.Epoch
				for s := range sharding.Shard(len(table.Map.Groups)) {
					leader := table.Leader(s)
					if !slices.Contains(table.Map.Group(s).Replicas, leader) {
						t.Errorf("shard %d is led by %q, no replica of it", s, leader)
					}
					table.Suspect(s, leader)
					table.SetLeader(s, "n1")
				}
			}
		})
	}
	all.Wait()
	if got := r.Current().Map.Epoch; got != epochs+2 {
		t.Errorf("the last map is of epoch %d, want %d", got, epochs+2)
	}
}
