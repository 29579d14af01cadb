package status

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func nodeName(i int) sharding.NodeID { return sharding.NodeID(fmt.Sprintf("n%03d", i+1)) }

// evenMap returns a map whose shards are on three consecutive nodes each.
func evenMap(nodes, shards int) *sharding.Map {
	on := func(first int) []sharding.NodeID {
		return []sharding.NodeID{nodeName(first % nodes), nodeName((first + 1) % nodes), nodeName((first + 2) % nodes)}
	}
	m := &sharding.Map{Cluster: 1, Epoch: 1, Replicas: 3, Meta: sharding.Group{Generation: 1, Replicas: on(0)}}
	for i := range nodes {
		m.Nodes = append(m.Nodes, sharding.Node{ID: nodeName(i), Storage: uint64(i + 1), Addr: fmt.Sprintf("10.0.0.%d:7400", i+1)})
	}
	for i := range shards {
		slots := sharding.Range{First: uint16(i * sharding.Slots / shards), Last: uint16((i+1)*sharding.Slots/shards - 1)}
		m.Groups = append(m.Groups, sharding.Group{Shard: sharding.Shard(i + 1), Generation: 1, Range: slots, Replicas: on(i)})
	}
	return m
}

// answersOf returns the answers of healthy nodes with a map. A slot has 100 kB.
func answersOf(m *sharding.Map) []client.Status {
	var members []coordinator.MemberStatus
	for _, n := range m.Nodes {
		members = append(members, coordinator.MemberStatus{Node: n.ID, Addr: n.Addr, Alive: true})
	}
	var answers []client.Status
	for _, n := range m.Nodes {
		is := &coordinator.NodeStatus{
			Node: n.ID, State: serving, Epoch: m.Epoch, Members: members, StoreBytes: 40e6, ClusterVersion: kv.NewestVersion, NewestVersion: kv.NewestVersion,
		}
		for s := range sharding.Shard(len(m.Groups) + 1) {
			g := m.Group(s)
			if !g.Holds(n.ID) {
				continue
			}
			r := coordinator.ShardStatus{
				Shard: s, Role: "follower", Leader: g.Replicas[0], Term: 2, Commit: 5000, Applied: 5000, Voters: g.Replicas,
				First: g.Range.First, LastSlot: g.Range.Last, Bytes: uint64(g.Range.Slots()) * 100e3,
			}
			if r.Leader == n.ID {
				r.Role = leader
			}
			is.Shards = append(is.Shards, r)
		}
		answers = append(answers, client.Status{Node: n.ID, Addr: n.Addr, Status: is})
	}
	return answers
}

func silence(answers []client.Status) {
	for i := range answers {
		answers[i].Status, answers[i].Err = nil, errors.New("connection refused")
	}
}

// troubled returns the largest cluster, with a bit of everything that can go wrong.
func troubled() ([]client.Status, *sharding.Map) {
	m := evenMap(128, 1024)
	for i := 20; i < 60; i += 5 {
		m.Groups[i].Adding, m.Groups[i].Removing = nodeName(i+3), nodeName(i)
	}
	m.Groups[9].Child = 1025
	answers := answersOf(m)
	silence(answers[100:106])
	for i := range answers[70].Status.Shards[:6] {
		r := &answers[70].Status.Shards[i]
		r.Role, r.Leader, r.Reason = "quarantined", "", "the log ends at 3, want 7"
	}
	answers[80].Status.Shards[0].Applied -= farBehind
	answers[81].Status.Shards[0].Applied -= farBehind - 1
	return answers, m
}

func printed(v *View, all bool) string {
	var out strings.Builder
	v.Print(&terminal.Output{Writer: &out}, all)
	return out.String()
}

func TestLargeClustersFitAScreen(t *testing.T) {
	testkit.SkipIfShort(t)
	m := evenMap(128, 1024)
	got := printed(newView(answersOf(m), m), false)
	v := newView(troubled())
	got += "\n---\n\n" + printed(v, false) + "\n" + strings.Join(v.Problems(), "\n") + "\n"
	want, err := os.ReadFile("testdata/status-large.txt")
	if err != nil || got != string(want) {
		t.Errorf("got\n%s\nwant\n%s%v", got, want, err)
	}
	if lines := strings.Count(printed(v, true), "\n"); lines < 128+1025 {
		t.Errorf("got %d lines with all rows, want one for each node and shard", lines)
	}
	c := v.Console()
	if len(c.Shards) != maxRows || c.MoreShards == 0 || !strings.Contains(got, c.ShardSummary+"\n") || c.ShardSummary == "" {
		t.Errorf("the console has %d shards, %d more and %q, want the same as status", len(c.Shards), c.MoreShards, c.ShardSummary)
	}
	if len(c.Nodes) != 128 || c.Nodes[0].Name != "n101" || c.Nodes[6].Name != "n001" {
		t.Errorf("the console has %d nodes, first %+v, want all, and unreachable ones first", len(c.Nodes), c.Nodes[0])
	}
}

// TestAShardThatNoNodeReports has no leader if all its nodes are down. Otherwise it is newer than their answers.
func TestAShardThatNoNodeReports(t *testing.T) {
	m := evenMap(6, 6)
	answers := answersOf(m)
	silence(answers[3:])
	if s := newView(answers, m).shard(4); s == nil || s.state(false) != "no leader, n004 unreachable, n005 unreachable, n006 unreachable" {
		t.Errorf("got %+v, want shard 4 without a leader and without replicas", s)
	}
	if problems := newView(answersOf(m), evenMap(6, 7)).Problems(); len(problems) > 0 {
		t.Errorf("with a newer map: got %q", problems)
	}
}

func TestAReplicaThatIsNotOpenYetIsAbsent(t *testing.T) {
	m := evenMap(3, 1)
	answers := answersOf(m)
	answers[2].Status.Shards = answers[2].Status.Shards[:1]
	v := newView(answers, m)
	if got, want := v.unhealthy(nil, v), []string{"shard 1: the replica on n003 is absent"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLoadIsTheSumOfTheReplicas(t *testing.T) {
	m := evenMap(3, 1)
	answers := answersOf(m)
	for i, a := range answers {
		a.Status.Shards[1].Reads, a.Status.Shards[1].Writes = 100, uint64(i)
	}
	if got := newView(answers, m).ShardList()[1]; got.Reads != 300 || got.Writes != 3 {
		t.Errorf("got %+v, want 300 reads and 3 writes", got)
	}
}

func TestShardListOmitsAReplicaThatHasMovedAway(t *testing.T) {
	before := evenMap(4, 8)
	moved := valid(valid(before.WithMove(sharding.Move{Shard: 1, Removing: "n003"})).WithMoved(1))
	if got := newView(answersOf(before), moved).ShardList()[1].Replicas; !slices.Equal(got, []sharding.NodeID{"n001", "n002"}) {
		t.Errorf("got %v, want the replicas of the map", got)
	}
}

// BenchmarkLargestView does what one check of 'status --wait' and one refresh of the console do.
func BenchmarkLargestView(b *testing.B) {
	answers, m := troubled()
	for b.Loop() {
		v := newView(answers, m)
		v.unhealthy(nil, v)
		v.Console()
	}
}
