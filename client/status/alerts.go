package status

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/sharding"
)

// minShards counts the shards of the smallest cluster: the meta group and one for data.
const minShards = 2

const (
	statusCommand = "manykv status"
	waitCommand   = "manykv status --wait 2m"
	watchCommand  = "manykv status --watch"
)

// StartAdvice says how to start a node about whose host nothing is known.
const StartAdvice = "Start it again on its host, with 'systemctl start manykv' or 'manykv server --config FILE'."

const lostDiskHelp = "Only if its disk is lost, start it with an empty data directory, and run this, which prints the command that replaces it:"

// Problems describes what makes data unavailable: nodes that do not answer, or not at their
// advertised addresses, and shards without a leader or without disk space.
func (v *View) Problems() []string { return texts(v.alerts(nil)) }

func texts(alerts []console.Alert) (out []string) {
	for _, a := range alerts {
		out = append(out, a.Text)
	}
	return out
}

// alerts returns the problems with instructions to solve them. It omits nodes known to be dead.
func (v *View) alerts(dead map[sharding.NodeID]bool) (out []console.Alert) {
	var down alike
	for _, n := range v.Nodes {
		if n.State == Unreachable && !dead[n.Node] {
			start := StartAdvice
			if v.HowToStart != nil {
				start = v.HowToStart(n.Node)
			}
			a := console.Alert{
				Text:    fmt.Sprintf("node %s is %s: %s", n.Node, n.State, n.failure),
				Detail:  v.describeOutage(&n, &down),
				Help:    start + " It catches up by itself.\n" + lostDiskHelp,
				Command: statusCommand,
			}
			if v.lacksMajority() { // a replacement needs one
				a.Help, a.Command = start+"\nIt needs its data directory. Then wait:", waitCommand
			} else if v.dataRebuilt(&n) {
				a.Help, a.Command = start+"\nOnly if it will not return, run:", fmt.Sprintf("manykv node remove %s", n.Node)
			}
			if shared, ok := v.sharedAddrAlert(&n); ok {
				a = shared
			}
			down.add(n.Node, a)
		}
	}
	moved := func(n *Node) bool { return v.hasOtherAddr(n) && !dead[n.Node] }
	out = slices.Concat(v.unknownAlerts(), down.grouped("%d nodes are unreachable (%s)"), v.addressAlerts(),
		v.storageFindings(moved), v.spaceAlerts())
	if len(v.Shards) < minShards {
		out = append(out, console.Alert{Text: "no node reports any shard", Help: "The cluster may still be forming. To see what it is waiting for:", Command: "manykv node list"})
	}
	var leaderless []sharding.Shard
	for _, s := range v.Shards {
		if s.leaderless() {
			leaderless = append(leaderless, s.Shard)
		}
	}
	if len(leaderless) == 0 {
		return out
	}
	text := fmt.Sprintf("shard %d has no leader", leaderless[0])
	if len(leaderless) > 1 {
		text = fmt.Sprintf("shards %s have no leader", names(leaderless))
	}
	return append(out, console.Alert{
		Text: text, Help: "Their keys are unavailable until a majority of the replicas responds. Start the nodes that are down, then wait:", Command: waitCommand,
	})
}

// warnings describes what else needs attention, the most urgent first.
func (v *View) warnings() []console.Alert {
	var out []console.Alert
	if v.lacksMajority() {
		out = plain("A shard has lost its majority. Start the missing nodes with their data directories. " +
			"If these are lost for good, 'manykv recover' builds a new cluster from those that are left")
	}
	unmoved := func(n *Node) bool { return !v.hasOtherAddr(n) }
	out = slices.Concat(out, v.storageFindings(unmoved), v.failingDiskWarnings(), v.replicaWarnings(), v.lagWarnings(),
		v.replicaCountWarnings(), v.gossipWarnings(), v.conditionWarnings(), v.quotaWarnings(), v.loadWarnings(), v.oneSlotWarnings(), v.diskNotes())
	if v.largest != "" {
		out = append(out, plain(v.largest)...)
	}
	return slices.Concat(out, v.stateWarnings(), v.checkWarnings(), plain(v.backupRemarks()...))
}

// routineNotes describes work in progress, and how the cluster is set up.
func (v *View) routineNotes() []console.Alert {
	return slices.Concat(v.shardNotes(), v.checkNotes(), v.expiryNotes(), plain(v.cacheRemarks()...), plain(v.setupRemarks()...))
}

// notes returns all messages except the alerts.
func (v *View) notes() []console.Alert { return append(v.warnings(), v.routineNotes()...) }

// plain returns messages without instructions.
func plain(lines ...string) (out []console.Alert) {
	for _, line := range lines {
		out = append(out, console.Alert{Text: line})
	}
	return out
}

// lacksMajority reports whether a shard has no leader, and most of its voters cannot vote.
func (v *View) lacksMajority() bool {
	return slices.ContainsFunc(v.Shards, func(s Shard) bool {
		ahead := 0 // voters that can vote, minus those that cannot
		for _, r := range s.Replicas {
			switch {
			case r.Nonvoter && !r.rebuilding():
			case !r.votes:
				ahead--
			default:
				ahead++
			}
		}
		return s.leaderless() && ahead <= 0 && len(s.Replicas) > 0
	})
}

// shardNotes describes moves and splits.
func (v *View) shardNotes() []console.Alert {
	var moves, transfers alike
	var splits []console.Alert
	for _, s := range v.Shards {
		if s.moving() {
			moves.addText(s.Shard, s.move()+" is in progress")
		}
		for _, line := range s.transfers(v.size) {
			transfers.addText(s.Shard, fmt.Sprintf("shard %d: %s", s.Shard, line))
		}
		if s.splitting() {
			splits = append(splits, console.Alert{Text: fmt.Sprintf("shard %d is splitting", s.Shard)})
		}
	}
	return slices.Concat(moves.grouped("%d shards are moving (%s)"),
		transfers.grouped("%d shards are being copied (%s): 'manykv shard list' shows their progress"), splits)
}

// nodeNotes collects why nodes do not serve, and which of their certificates expire.
type nodeNotes struct{ reasons, certificates alike }

func (n *nodeNotes) add(id sharding.NodeID, reason string, ending []string) {
	if reason != "" {
		n.reasons.addText(id, fmt.Sprintf("%s: %s", id, reason))
	}
	for _, text := range ending {
		n.certificates.add(id, console.Alert{
			Text: fmt.Sprintf("%s: %s", id, text), Help: "'manykv cert renew' renews certificates, and 'manykv cert ca' creates a new CA. To see what expires, run this where the CA's key is:", Command: "manykv cert list",
		})
	}
}

func (n *nodeNotes) grouped() []console.Alert {
	return slices.Concat(n.reasons.grouped("%d nodes are waiting (%s)"), n.certificates.grouped("%d certificates expire soon or have expired (on %s)"))
}

// unhealthy describes why the cluster is not healthy; it returns nothing if there are no problems, every
// node serves, every replica keeps up and has applied what is committed, and no shard moves or splits, or is
// about to. Nodes known to be dead, their replicas, and moves to them do not count.
//
// Under load every replica appears some entries behind, because the nodes answer at
// different times. So a replica counts as caught up once it has applied what was committed in
// before, an earlier view, which may be empty.
func (v *View) unhealthy(dead map[sharding.NodeID]bool, before *View) []string {
	out := texts(v.alerts(dead))
	for _, n := range v.Nodes {
		if n.State != serving && !n.silent() && !dead[n.Node] {
			out = append(out, fmt.Sprintf("node %s is %s", n.Node, n.State))
		}
		if n.State == serving && n.Health.IsDown() && !dead[n.Node] {
			out = append(out, fmt.Sprintf("the cluster counts node %s as down", n.Node))
		}
		if n.State == serving && n.report.AddrPending {
			out = append(out, fmt.Sprintf("other nodes are trying to reach node %s at %s, its setting advertise", n.Node, n.Addr))
		}
	}
	away := v.Unreachable() // reported once, not for each shard
	for _, s := range v.Shards {
		if s.moving() && !dead[s.Adding] {
			out = append(out, s.move()+" is in progress")
		}
		for _, r := range s.Replicas {
			switch {
			case dead[r.Node] || s.Leader == "" || slices.Contains(away, r.Node):
			case r.damaged():
				out = append(out, fmt.Sprintf("shard %d: the replica on %s is %s", s.Shard, r.Node, r.describeDamage()))
			case r.Lag == nil || r.Role == passive:
				out = append(out, fmt.Sprintf("shard %d: the replica on %s is %s", s.Shard, r.Node, r.Role))
			case r.Lagging || *r.Lag > 0 && r.Applied < before.committed(&s):
				out = append(out, fmt.Sprintf("shard %d: the replica on %s is %s", s.Shard, r.Node, describeLag(*r.Lag)))
			case r.Nonvoter:
				out = append(out, fmt.Sprintf("shard %d: the replica on %s does not vote", s.Shard, r.Node))
			}
		}
	}
	if len(out) > 0 {
		return out
	}
	for _, n := range v.Nodes {
		if n.NoLeader > 0 && !dead[n.Node] { // it has just started: it has all entries, but follows nobody yet
			out = append(out, fmt.Sprintf("node %s knows no leader for %d of its %d shards", n.Node, n.NoLeader, n.Replicas))
		}
	}
	if len(out) > 0 || v.m == nil || len(dead) > 0 {
		return out
	}
	if missing := v.unreportedShards(); len(missing) > 0 { // a new node opens its replicas one by one
		return []string{"no node reports these shards: " + names(missing)}
	}
	// Without sizes: a shard can become too large at any time, and is split up to half a minute later.
	if next := cmp.Or(v.nextSplit(nil), v.nextMove()); next != "" {
		return []string{next}
	}
	return nil
}

// committed returns the commit index of a shard in v. If it is unknown, because the view is
// empty or had another leader than now, it returns the largest number.
func (v *View) committed(now *Shard) uint64 {
	s := v.shard(now.Shard)
	if s == nil || s.Term != now.Term || s.Commit == nil {
		return math.MaxUint64
	}
	highest := *s.Commit
	for _, r := range s.Replicas {
		highest = max(highest, r.Applied)
	}
	return highest
}

const (
	// maxAlike is how many messages of one kind are shown one by one. More would hide the other kinds.
	maxAlike = 4
	// maxNames is how many nodes or shards a message names: about a line.
	maxNames = 12
)

// alike collects messages of one kind, each about a node or a shard.
type alike struct {
	about  []string
	alerts []console.Alert
}

func (a *alike) add(about any, alert console.Alert) {
	a.alerts = append(a.alerts, alert)
	if name := fmt.Sprint(about); !slices.Contains(a.about, name) {
		a.about = append(a.about, name)
	}
}

func (a *alike) addText(about any, text string) { a.add(about, console.Alert{Text: text}) }

// grouped returns the messages if they are few. Otherwise it returns the summary, with the first message as an
// example. The summary is a format for the number of messages and the names of what they are about.
func (a *alike) grouped(summary string) []console.Alert {
	if len(a.alerts) <= maxAlike {
		return a.alerts
	}
	first := a.alerts[0]
	first.Text = fmt.Sprintf(summary, len(a.alerts), names(a.about)) + "; for example, " + first.Text
	return []console.Alert{first}
}

// names lists nodes or shards.
func names[T any](all []T) string { return abridged(all, ", ", maxNames) }

// abridged joins the first items, and says how many more there are.
func abridged[T any](all []T, separator string, limit int) string {
	var shown []string
	for _, item := range all[:min(len(all), limit)] {
		shown = append(shown, fmt.Sprint(item))
	}
	if len(all) > limit {
		shown = append(shown, fmt.Sprintf("and %d more", len(all)-limit))
	}
	return strings.Join(shown, separator)
}
