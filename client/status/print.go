package status

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// Print prints the verdict, tables of nodes, disks, caches, current work and shards, and notes below them.
// Unless all is set, a long table is replaced by a summary and the rows that need attention.
func (v *View) Print(w *terminal.Output, all bool) {
	v.Verdict.print(w)
	w.Printf("\n")
	v.printTables(w, all)
	v.printLoads(w)
}

func (v *View) printTables(w *terminal.Output, all bool) {
	nodes := v.nodeExcerpt(all)
	nodes.print(w, nodeTable, "node list")
	for _, rows := range [][][]string{diskTable(nodes.rows), cacheTable(nodes.rows)} {
		if len(rows) > 1 {
			w.Printf("\n")
			w.Table(false, rows)
		}
	}
	v.printBucketUse(w, all)
	printFirstRows(w, taskTable(v.tasks(all)), maxRows, all)
	w.Printf("\n")
	v.shardExcerpt(all).print(w, shardTable, "shard list")
	for _, note := range v.routineNotes() {
		w.Printf("\n%s\n", note.Text)
	}
}

func nodeTable(nodes []Node) [][]string {
	rows := [][]string{{"NODE", "ADDRESS", "STATE", "EPOCH", "REPLICAS", "LEADS", "JOURNAL", "STORE", "MEMORY"}}
	for _, n := range nodes {
		row := []string{string(n.Node), n.Addr, n.describe(), "-", "-", "-", "-", "-", "-"}
		if !n.silent() {
			row = append(row[:3], strconv.FormatUint(n.Epoch, 10), strconv.Itoa(n.Replicas), strconv.Itoa(n.Leads),
				size(n.JournalBytes), size(n.StoreBytes), size(n.MemoryBytes))
		}
		rows = append(rows, row)
	}
	return rows
}

func shardTable(shards []Shard) [][]string {
	rows := [][]string{{"SHARD", "SLOTS", "LEADER", "TERM", "COMMIT", "SNAPSHOT", "LAG"}}
	for _, s := range shards {
		leader := s.describeLeader()
		commit := "-"
		snapshot := "-"
		if s.Commit != nil {
			commit = strconv.FormatUint(*s.Commit, 10)
		}
		for _, r := range s.Replicas {
			if r.Node == s.Leader {
				snapshot = strconv.FormatUint(r.Snapshot, 10)
			}
		}
		rows = append(rows, []string{fmt.Sprint(s.Shard), s.slots(), leader,
			strconv.FormatUint(s.Term, 10), commit, snapshot, s.lags()})
	}
	return rows
}

// size formats a number of bytes for people.
func size(bytes uint64) string {
	if bytes < 10e6 {
		return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
	}
	return fmt.Sprintf("%.0f MB", float64(bytes)/1e6)
}

// describe returns the node's state, short enough for a table of 80 columns.
func (n *Node) describe() string {
	state := n.State
	if c := n.condition(); c != "" {
		state += ", " + string(c)
	}
	if n.Leaving {
		state += ", leaving"
	}
	if n.NoLeader > 0 {
		state += fmt.Sprintf(", no leader for %d/%d shards", n.NoLeader, n.Replicas)
	}
	return state
}

// condition returns the node's condition if it adds to the node's state; otherwise "".
func (n *Node) condition() health.Condition {
	c := n.Health.Condition()
	if c == health.Healthy || c == health.Down && n.State == Unreachable {
		return ""
	}
	return c
}

// slots returns the range of a shard's slots, or "meta".
func (s *Shard) slots() string {
	if s.Shard == sharding.Meta {
		return "meta"
	}
	return fmt.Sprintf("%d-%d", s.First, s.Last)
}

// lags returns one word for each replica: n1=0 n2=3 n3=?, and +n4=7 for one that
// does not vote: it is catching up, or about to be removed.
func (s *Shard) lags() string {
	if s.Commit == nil {
		return "-"
	}
	var words []string
	for _, r := range s.Replicas {
		mark, lag := "", "?"
		if r.Nonvoter {
			mark = "+"
		}
		if r.Lag != nil {
			lag = strconv.FormatUint(*r.Lag, 10)
		}
		words = append(words, mark+string(r.Node)+"="+lag)
	}
	return strings.Join(words, " ")
}
