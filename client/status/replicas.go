package status

import (
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/sharding"
)

// replicaWarnings describes damaged replicas, and voters that do not count although
// nothing is wrong with their nodes.
func (v *View) replicaWarnings() []console.Alert {
	var quarantined, rebuilding, unready alike
	working := v.workingNodes()
	for _, s := range v.Shards {
		for _, r := range s.Replicas {
			switch works, asked := working[r.Node]; {
			case r.rebuilding():
				rebuilding.add(r.Node, s.rebuildWarning(&r, v.size))
			case r.damaged():
				quarantined.add(r.Node, v.damageWarning(&s, &r))
			case !r.healthy && slices.Contains(s.voters, r.Node) && (works || !asked):
				unready.add(r.Node, console.Alert{
					Text:    fmt.Sprintf("shard %d on %s %s", s.Shard, r.Node, r.whyUnready()),
					Help:    "This is normal just after a start or a move. Read the node's log if this command fails:",
					Command: waitCommand,
				})
			}
		}
	}
	out := slices.Concat(quarantined.grouped("%d replicas are quarantined (on %s)"),
		rebuilding.grouped("%d replicas are being rebuilt (on %s)"), unready.grouped("%d replicas are not ready (on %s)"))
	if missing := v.unreportedShards(); len(missing) > 0 {
		out = append(out, console.Alert{
			Text: "no node reports these shards: " + names(missing), Help: "They may be new. Wait for them:", Command: waitCommand,
		})
	}
	return out
}

// damaged reports whether the replica is quarantined or being rebuilt.
func (r *Replica) damaged() bool { return r.Reason != "" || r.Damage != nil }

// isCopy reports whether the replica is known to have the shard's data.
func (r *Replica) isCopy() bool { return r.votes && !r.damaged() }

func (r *Replica) outOfService() bool {
	return r.damaged() || r.silent() || r.Role == passive
}

func (r *Replica) rebuilding() bool { return r.Damage != nil && r.Damage.Rebuilding }

// state returns the replica's role, unless it is being rebuilt.
func (r *Replica) state() string {
	if r.rebuilding() {
		return "being rebuilt"
	}
	return r.Role
}

// describeDamage returns the state of a damaged replica, with the cause.
func (r *Replica) describeDamage() string {
	if r.Damage != nil {
		return r.state() + ": " + r.Damage.Cause
	}
	return r.state() + ": " + r.Reason
}

// whyUnready says why a voter without damage is not ready.
func (r *Replica) whyUnready() string {
	switch {
	case r.Nonvoter:
		return "does not vote until it has caught up"
	case r.Role == "follower" || r.Role == "candidate":
		return "knows no leader"
	}
	return "is " + r.Role
}

const leaderlessHelp = "It cannot be repaired without the other replicas. Keep all data directories, and start the nodes that are down. " +
	"If the shard still gets no leader, see:"

func (s *Shard) rebuildWarning(r *Replica, format sizeFormat) console.Alert {
	a := console.Alert{
		Text:    fmt.Sprintf("shard %d on %s is %s", s.Shard, r.Node, r.describeDamage()),
		Help:    "Examine the node's disk. To follow the repair, run:",
		Command: watchCommand,
	}
	if s.Leader == "" {
		a.Help, a.Command = leaderlessHelp, "manykv recover --help"
	}
	if r.Received > 0 {
		a.Detail = s.transfer(r, format) + "."
	}
	return a
}

func (v *View) damageWarning(s *Shard, r *Replica) console.Alert {
	a := console.Alert{Text: fmt.Sprintf("shard %d on %s is %s", s.Shard, r.Node, r.describeDamage())}
	switch {
	case !slices.ContainsFunc(s.Replicas, func(other Replica) bool { return other.isCopy() || other.silent() }):
		a.Help = "The shard has no intact replica. Keep all data directories. "
		if r.Damage != nil && r.votes {
			a.Help += "The node keeps checking the data, and serves it again if it reads correctly. "
		}
		a.Help += "If the damage stays, restore a backup, or keep the intact part with --salvage:"
		a.Command = "manykv recover --help"
	case r.Damage != nil && v.Node(r.Node).DiskFailing != "" && s.Leader != "":
		a.Help = "The node keeps trying to repair it, but its disk keeps failing."
	case r.Damage != nil && r.votes && slices.ContainsFunc(s.Replicas, func(other Replica) bool { return other.isCopy() }):
		a.Help = "The node checks it again, and else copies an intact replica, so keep the other nodes running. To follow the repair, run:"
		a.Command = watchCommand
	case s.Leader == "":
		a.Help = leaderlessHelp
		a.Command = "manykv recover --help"
	case r.Damage == nil && v.needs(r.Node):
		a.Help = "Keep the node's data directory: other shards need it until the other nodes are healthy. Then run:"
		a.Command = statusCommand
	case r.Damage == nil: // the node is too old to repair it
		a.Help = "Start the node with an empty data directory. " + replaceHelp
		a.Command = statusCommand
	default:
		a.Help = "The node rebuilds it from the other replicas, so keep their nodes running. To follow the repair, run:"
		a.Command = watchCommand
	}
	if r.Damage != nil && r.Damage.Waiting != "" {
		a.Detail = "The repair waits for " + r.Damage.Waiting + "."
	}
	return a
}

// failingDisks returns the nodes on which damage keeps returning.
func (v *View) failingDisks() (nodes []sharding.NodeID) {
	for n := range v.reports() {
		if n.DiskFailing != "" {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}

func (v *View) failingDiskWarnings() []console.Alert {
	var failing alike
	for _, id := range v.failingDisks() {
		a := console.Alert{
			Text:    fmt.Sprintf("the disk of node %s keeps failing: %s", id, v.Node(id).DiskFailing),
			Detail:  "Its repairs pause between attempts, and it gets no new replicas.",
			Help:    "Start the node on a new disk. " + replaceHelp,
			Command: statusCommand,
		}
		if v.needs(id) {
			a.Help = "Some shards need it for their majority, so keep it running. Add another node, then run:"
			a.Command = fmt.Sprintf("manykv node remove %s", id)
		}
		failing.add(id, a)
	}
	return failing.grouped("%d disks keep failing (on %s)")
}

// needs reports whether one of a node's shards has no healthy majority without it.
func (v *View) needs(id sharding.NodeID) bool {
	others := v.workingNodes()
	delete(others, id)
	holds := anyReplica(func(r Replica) bool { return r.Node == id })
	return slices.ContainsFunc(v.Shards, func(s Shard) bool { return holds(&s) && s.spareVoters(others) < 0 })
}

// maxCheckAge is the time within which every node should have checked all its data.
const maxCheckAge = 7 * day

// checkWarnings describes the nodes whose check of their data has failed or is overdue.
func (v *View) checkWarnings() []console.Alert {
	var unchecked alike
	for n := range v.reports() {
		a := console.Alert{Help: "Damage may go unnoticed. To check now, run:", Command: "manykv check"}
		switch age := time.Duration(n.Check.Age) * time.Second; {
		case n.Check.Last.Error != "":
			a.Text = fmt.Sprintf("node %s could not check its data: %s", n.Node, n.Check.Last.Error)
		case age > maxCheckAge:
			a.Text = fmt.Sprintf("node %s has not checked its data for %s", n.Node, roughDuration(age))
		default:
			continue
		}
		unchecked.add(n.Node, a)
	}
	return unchecked.grouped("%d nodes have not checked their data (%s)")
}

// checkNotes shows the progress of the checks that an operator has asked for.
func (v *View) checkNotes() []console.Alert {
	var checks alike
	for n := range v.reports() {
		if c := n.Check.Running; c.Requested {
			checks.addText(n.Node, fmt.Sprintf("node %s has checked %s of about %s", n.Node, v.roughSize(uint64(c.Bytes)), v.roughSize(uint64(max(c.Bytes, c.Total)))))
		}
	}
	return checks.grouped("%d nodes are checking their data (%s)")
}
