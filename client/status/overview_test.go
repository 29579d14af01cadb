package status

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/client/status/statustest"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// troubled returns the largest cluster, with a bit of everything that can go wrong.
func troubled() ([]client.Status, *sharding.Map) {
	const nodeCount, shardCount = 128, 1024
	m := statustest.EvenMap(nodeCount, shardCount)
	for i := 20; i < 60; i += 5 {
		m.Groups[i].Adding, m.Groups[i].Removing = statustest.NodeName(i+3), statustest.NodeName(i)
	}
	m.Groups[9].Child = 1025
	answers := statustest.AnswersOf(m)
	statustest.Silence(answers[100:106])
	for i := range answers[70].Status.Shards[:6] {
		r := &answers[70].Status.Shards[i]
		r.Role = "quarantined"
		r.Leader = ""
		r.Reason = "the log ends at 3, want 7"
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
	const nodeCount, shardCount = 128, 1024
	testkit.SkipIfShort(t)
	m := statustest.EvenMap(nodeCount, shardCount)
	got := printed(NewView(statustest.AnswersOf(m), m), false)
	v := NewView(troubled())
	got += "\n---\n\n" + printed(v, false) + "\n" + strings.Join(v.Problems(), "\n") + "\n"
	want, err := os.ReadFile("testdata/status-large.txt")
	if err != nil || got != string(want) {
		t.Errorf("got\n%s\nwant\n%s%v", got, want, err)
	}
	if lines := strings.Count(printed(v, true), "\n"); lines < 128+1025 {
		t.Errorf("got %d lines with all rows, want one for each node and shard", lines)
	}
	c := v.Console()
	inBinary := strings.ReplaceAll(got, "1.6 GB, the largest 1.6 MB", "1.5 GiB, the largest 1.5 MiB")
	if len(c.Shards) != maxRows || c.MoreShards == 0 || !strings.Contains(inBinary, c.ShardSummary+"\n") || c.ShardSummary == "" {
		t.Errorf("the console has %d shards, %d more and %q, want the same as status", len(c.Shards), c.MoreShards, c.ShardSummary)
	}
	if len(c.Nodes) != 128 || c.Nodes[0].Name != "n101" || c.Nodes[6].Name != "n001" {
		t.Errorf("the console has %d nodes, first %+v, want all, and unreachable ones first", len(c.Nodes), c.Nodes[0])
	}
}

// TestAShardThatNoNodeReports has no leader if all its nodes are down. Otherwise it is newer than their answers.
func TestAShardThatNoNodeReports(t *testing.T) {
	const nodeCount, shardCount = 6, 6
	m := statustest.EvenMap(nodeCount, shardCount)
	answers := statustest.AnswersOf(m)
	statustest.Silence(answers[3:])
	if s := NewView(answers, m).shard(4); s == nil || s.state(false) != "no leader, n004 unreachable, n005 unreachable, n006 unreachable" {
		t.Errorf("got %+v, want shard 4 without a leader and without replicas", s)
	}
	if problems := NewView(statustest.AnswersOf(m), statustest.EvenMap(nodeCount, shardCount+1)).Problems(); len(problems) > 0 {
		t.Errorf("with a newer map: got %q", problems)
	}
}

func TestAReplicaThatIsNotOpenYetIsAbsent(t *testing.T) {
	const nodeCount, shardCount = 3, 1
	m := statustest.EvenMap(nodeCount, shardCount)
	answers := statustest.AnswersOf(m)
	answers[2].Status.Shards = answers[2].Status.Shards[:1]
	v := NewView(answers, m)
	if got, want := v.unhealthy(nil, v), []string{"shard 1: the replica on n003 is absent"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLoadIsTheSumOfTheReplicas(t *testing.T) {
	const nodeCount, shardCount = 3, 1
	m := statustest.EvenMap(nodeCount, shardCount)
	answers := statustest.AnswersOf(m)
	for i, a := range answers {
		a.Status.Shards[1].Reads, a.Status.Shards[1].Writes = 100, uint64(i)
	}
	if got := NewView(answers, m).ShardList()[1]; got.Reads != 300 || got.Writes != 3 {
		t.Errorf("got %+v, want 300 reads and 3 writes", got)
	}
}

func TestShardListOmitsAReplicaThatHasMovedAway(t *testing.T) {
	const nodeCount, shardCount = 4, 8
	before := statustest.EvenMap(nodeCount, shardCount)
	moved := statustest.Valid(statustest.Valid(before.WithMove(sharding.Move{Shard: 1, Removing: "n003"})).WithMoved(1))
	if got := NewView(statustest.AnswersOf(before), moved).ShardList()[1].Replicas; !slices.Equal(got, []sharding.NodeID{"n001", "n002"}) {
		t.Errorf("got %v, want the replicas of the map", got)
	}
}

// BenchmarkLargestView does what one check of 'status --wait' and one refresh of the console do.
func BenchmarkLargestView(b *testing.B) {
	answers, m := troubled()
	for b.Loop() {
		v := NewView(answers, m)
		v.unhealthy(nil, v)
		v.Console()
	}
}
