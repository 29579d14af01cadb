package status

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// Verdict sums up a view, for the first lines of `manykv status`, its JSON and the console.
//
// It judges no node itself: conditions come from the newest health.View that a node reports, damage
// from the replica's own node, and lag from its leader. It only adds who has answered just now, because
// the view freezes when the meta group loses its majority.
//
// Messages have three ranks. Alerts make the command fail. Warnings do not, because scripts must
// keep working while a node is drained or slow. Both are findings, and a cluster with a finding is
// not healthy. Routine work, such as a move, is merely noted below the tables.
type Verdict struct {
	Level Level `json:"level"`
	// MayFail is the number of nodes that may fail, whichever they are, while every shard keeps a
	// majority of healthy voters that could acknowledge a write now. A lowered number of replicas counts at once.
	MayFail  int             `json:"nodes_may_fail"`
	Summary  string          `json:"summary"`
	Findings []console.Alert `json:"findings"` // the alerts, followed by the warnings
}

// Level says how urgently a cluster needs attention.
type Level string

// The levels, from best to worst. If nodes could not be asked, "unknown" replaces the first two.
const (
	Healthy  Level = "healthy"
	Warning  Level = "warning"  // there are findings
	Critical Level = "critical" // a shard lacks a reachable leader, a healthy majority or disk space
)

// addVerdict fills in the verdict from the rest of the view.
func (v *View) addVerdict() {
	findings := append([]console.Alert{}, slices.Concat(v.alerts(nil), v.warnings())...)
	spare, broken := v.redundancy()
	level := Healthy
	unasked, cutOff := len(v.unknownNodes()), v.misaddressedLeads()
	switch {
	case broken > 0 || spare < 0 && unasked == 0 || len(v.spaceAlerts()) > 0 || cutOff > 0:
		level = Critical
	case unasked > 0:
		level = unknown
	case len(findings) > 0:
		level = Warning
	}
	margin := "no node may fail"
	switch {
	case broken > 0:
		margin = terminal.Count(broken, "shard lacks", "shards lack") + " a leader or a healthy majority"
	case cutOff > 0:
		margin = terminal.Count(cutOff, "shard has", "shards have") + " a leader that clients cannot reach"
	case unasked > 0:
		margin = terminal.Count(unasked, "node", "nodes") + " could not be asked"
	case spare < 0:
		margin = "no shard is serving"
	case spare > 0 && len(v.Unreachable()) > 0:
		margin = terminal.Count(spare, "more node", "more nodes") + " may fail"
	case spare > 0:
		margin = terminal.Count(spare, "node", "nodes") + " may fail"
	case len(v.Unreachable()) > 0:
		margin = "no more nodes may fail"
	}
	summary := fmt.Sprintf("%s: %s; %s", level, margin, v.describeServing())
	v.Verdict = Verdict{Level: level, MayFail: max(spare, 0), Summary: summary, Findings: findings}
}

// redundancy returns how many healthy voters the worst shard has beyond its majority, and for how
// many shards that number is known to be negative.
func (v *View) redundancy() (spare, broken int) {
	if len(v.Shards) < minShards {
		return -1, 0
	}
	spare = math.MaxInt
	if len(v.unreportedShards()) > 0 {
		spare = 0
	}
	working := v.workingNodes()
	for _, s := range v.Shards {
		own := s.spareVoters(working)
		if own >= 0 {
			own = max(own-v.expiringSpares(&s), 0) // no removal costs a shard its majority
		} else if !s.partlyUnknown() {
			broken++
		}
		spare = min(spare, own)
	}
	return spare, broken
}

// spareVoters returns the shard's healthy voters on the given nodes that keep up, minus its majority.
// Without a leader, the result is negative.
func (s *Shard) spareVoters(nodes map[sharding.NodeID]bool) int {
	current, doubtful := 0, 0
	for _, r := range s.Replicas {
		switch {
		case !r.healthy || !nodes[r.Node] || !slices.Contains(s.voters, r.Node):
		case !r.Lagging:
			current++
		case r.lagEstimated:
			doubtful++
		}
	}
	spare := current - (len(s.voters)/2 + 1)
	if spare < 0 {
		return min(spare+doubtful, 0) // an estimate is no proof that the majority is lost
	}
	return spare
}

// workingNodes says for each node whether its replicas can count. Slow and drained nodes vote.
func (v *View) workingNodes() map[sharding.NodeID]bool {
	working := make(map[sharding.NodeID]bool)
	for i := range v.Nodes {
		working[v.Nodes[i].Node] = v.Nodes[i].working()
	}
	return working
}

func (n *Node) working() bool { return n.State == serving && !n.Health.IsDown() }

// unreportedShards returns the shards of the map that the view lacks.
func (v *View) unreportedShards() (missing []sharding.Shard) {
	if v.m == nil {
		return nil
	}
	for s := range sharding.Shard(len(v.m.Groups) + 1) {
		if v.shard(s) == nil {
			missing = append(missing, s)
		}
	}
	return missing
}

func (v *View) describeServing() string {
	count := 0
	for i := range v.Nodes {
		if v.Nodes[i].working() {
			count++
		}
	}
	switch {
	case len(v.unknownNodes()) > 0:
		return terminal.Count(count, "node is", "nodes are") + " known to be serving"
	case count == 1 && len(v.Nodes) == 1:
		return "the node is serving"
	case count == len(v.Nodes):
		return fmt.Sprintf("all %d nodes are serving", count)
	case count == 1:
		return fmt.Sprintf("1 of %d nodes is serving", len(v.Nodes))
	}
	return fmt.Sprintf("%d of %d nodes are serving", count, len(v.Nodes))
}

// print prints the summary and the findings. Each command has its own line, for copying.
func (v *Verdict) print(w *terminal.Output) {
	w.Printf("%s\n", v.Summary)
	for _, f := range v.Findings {
		w.Printf("\n%s\n", f.Text)
		for line := range strings.SplitSeq(f.Detail+"\n"+f.Help, "\n") {
			if line != "" {
				w.Printf("  %s\n", line)
			}
		}
		if arguments, ok := strings.CutPrefix(f.Command, "manykv "); ok {
			w.Printf("    %s %s\n", w.Command(), arguments)
		}
	}
}
