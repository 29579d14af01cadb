package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// Long tables are replaced by a summary and the rows that need attention.
const (
	// fullNodes and fullShards are the longest tables that are shown in full: a cluster of 16 nodes with some large
	// shards, which fills a tall window.
	fullNodes  = 16
	fullShards = 48
	// maxRows is how many rows follow a summary.
	maxRows = 12
)

// concern is a reason why a row of a table needs attention.
type concern[Row any] struct {
	name    string // Follows the number of such rows
	applies func(*Row) bool
}

// nodeConcerns and shardConcerns begin with the most urgent.
var (
	nodeConcerns = []concern[Node]{
		{Unreachable, func(n *Node) bool { return n.State == Unreachable }},
		{unknown, func(n *Node) bool { return n.State == unknown }},
		{"not serving", func(n *Node) bool { return !n.silent() && !n.working() }},
		{"not at the advertised address", func(n *Node) bool { return n.misaddressed }},
		{"slow", func(n *Node) bool { return n.Health.IsSlow() }},
		{"drained", func(n *Node) bool { return n.Health.IsDrained() }},
		{"with replicas that know no leader", func(n *Node) bool { return n.NoLeader > 0 }},
		{"with little disk space", func(n *Node) bool { return diskWarnings[n.Disk.State] != "" }},
		{"with a failing disk", func(n *Node) bool { return n.DiskFailing != "" }},
		{"leaving", func(n *Node) bool { return n.Leaving }},
	}
	shardConcerns = []concern[Shard]{
		{"without a leader", (*Shard).leaderless},
		{"with a quarantined replica", anyReplica(func(r Replica) bool { return r.Reason != "" })},
		{"being repaired", anyReplica(func(r Replica) bool { return r.rebuilding() })},
		{"with a passive replica", anyReplica(func(r Replica) bool { return r.Role == passive })},
		{"with a lagging replica", anyReplica(func(r Replica) bool { return r.catchingUp() })},
		{"splitting", (*Shard).splitting},
		{"moving", (*Shard).moving},
		// Last, because each node that is down has many, and has been reported already.
		{"with an unreachable replica", anyReplica(func(r Replica) bool { return r.Role == Unreachable })},
		{"with an unknown replica", (*Shard).partlyUnknown},
	}
)

func anyReplica(is func(Replica) bool) func(*Shard) bool {
	return func(s *Shard) bool { return slices.ContainsFunc(s.Replicas, is) }
}

// excerpt is what is shown of a table.
type excerpt[Row any] struct {
	summary string // empty if rows is the whole table
	rows    []Row
	more    int // rows that need attention, too
}

// newExcerpt selects the most urgent rows. Its summary begins with total and counts the rows of each concern.
func newExcerpt[Row any](all []Row, total string, concerns []concern[Row]) excerpt[Row] {
	var rows []Row
	var counts []string
	selected := make([]bool, len(all))
	for _, c := range concerns {
		count := 0
		for i := range all {
			if !c.applies(&all[i]) {
				continue
			}
			count++
			if !selected[i] {
				selected[i], rows = true, append(rows, all[i])
			}
		}
		if count > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", count, c.name))
		}
	}
	shown := min(len(rows), maxRows)
	return excerpt[Row]{total + ": " + cmp.Or(strings.Join(counts, ", "), "all serving"), rows[:shown], len(rows) - shown}
}

// print prints the summary and the table. list is the command that lists all rows.
func (e excerpt[Row]) print(w *terminal.Output, table func([]Row) [][]string, list string) {
	if e.summary == "" {
		w.Table(false, table(e.rows))
		return
	}
	w.Printf("%s\n", e.summary)
	if len(e.rows) > 0 {
		w.Table(false, table(e.rows))
	}
	if e.more > 0 {
		w.Printf("and %d more; ", e.more)
	}
	w.Printf("'%s %s' shows all\n", w.Command(), list)
}

func (v *View) nodeExcerpt(all bool) excerpt[Node] {
	if all || len(v.Nodes) <= fullNodes {
		return excerpt[Node]{rows: v.Nodes}
	}
	var bytes uint64
	for i := range v.Nodes {
		bytes += v.Nodes[i].JournalBytes + v.Nodes[i].StoreBytes
	}
	return newExcerpt(v.Nodes, fmt.Sprintf("%d nodes, %s on disk", len(v.Nodes), RoughSize(bytes)), nodeConcerns)
}

func (v *View) shardExcerpt(all bool) excerpt[Shard] {
	var count int
	var bytes, largest uint64
	for i := range v.Shards {
		if s := &v.Shards[i]; s.Shard != sharding.Meta {
			count = count + 1
			bytes = bytes + s.Bytes
			largest = max(largest, s.Bytes)
		}
	}
	if all || count <= fullShards {
		return excerpt[Shard]{rows: v.Shards}
	}
	return newExcerpt(v.Shards, fmt.Sprintf("%d shards, %s, the largest %s", count, v.roughSize(bytes), v.roughSize(largest)), shardConcerns)
}

// RoughSize is size with larger units, for sentences. Tables keep one unit, so that their rows are easy to compare.
func RoughSize(bytes uint64) string {
	switch {
	case bytes >= 1e12:
		return fmt.Sprintf("%.1f TB", float64(bytes)/1e12)
	case bytes >= 1e9:
		return fmt.Sprintf("%.1f GB", float64(bytes)/1e9)
	}
	return size(bytes)
}
