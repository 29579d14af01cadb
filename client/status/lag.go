package status

import (
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

// farBehind is the lag, in entries, from which a voter counts as lagging if its leader cannot tell. Under load, every
// replica appears some entries behind, because the nodes answer at different times.
const farBehind = 1000

// addLag marks the voters that could not acknowledge a write now. Their leader measures that, unless it runs an older
// version or has just been elected. Then the replicas' own reports give an estimate.
func (s *Shard) addLag(measured map[sharding.NodeID]coordinator.FollowerState) {
	for i := range s.Replicas {
		r := &s.Replicas[i]
		state, known := measured[r.Node]
		switch {
		case r.Nonvoter || r.Node == s.Leader:
		case known:
			r.Lagging = state != coordinator.FollowerCurrent
			r.NeedsSnapshot = state == coordinator.FollowerNeedsSnapshot
		case r.entriesBehind() > 0:
			r.NeedsSnapshot = r.Received > 0
			r.Lagging = r.NeedsSnapshot || r.entriesBehind() >= farBehind
			r.lagEstimated = r.Lagging
		}
	}
}

// entriesBehind returns 0 if the lag is unknown.
func (r *Replica) entriesBehind() uint64 {
	if r.Lag == nil {
		return 0
	}
	return *r.Lag
}

// catchingUp reports whether lag is the only reason why a voter does not count.
func (r *Replica) catchingUp() bool { return r.healthy && r.Lagging }

// backlog is what the lagging replicas of one node still need.
type backlog struct {
	shards  []sharding.Shard
	entries uint64

	snapshots       int    // how many of the replicas need one
	received, total uint64 // the bytes of these snapshots
}

func (b *backlog) add(s *Shard, r *Replica) {
	b.shards = append(b.shards, s.Shard)
	b.entries += r.entriesBehind()
	if r.NeedsSnapshot {
		b.snapshots++
		b.received += r.Received
		b.total += s.snapshotSize(r)
	}
}

func (b *backlog) warning(node sharding.NodeID, format sizeFormat) console.Alert {
	a := console.Alert{Help: "A replica does not count until it has caught up. To follow the progress, run:", Command: watchCommand}
	if len(b.shards) == 1 {
		a.Text = fmt.Sprintf("shard %d on %s is %s", b.shards[0], node, describeLag(b.entries))
	} else {
		a.Text = fmt.Sprintf("%d replicas on %s are %s", len(b.shards), node, describeLag(b.entries))
	}
	if b.snapshots > 0 {
		a.Detail = fmt.Sprintf("%s needs %s, and has received %s of about %s.",
			node, terminal.Count(b.snapshots, "snapshot", "snapshots"), format(b.received), format(b.total))
	}
	return a
}

// describeLag describes lagging replicas that lack so many entries.
func describeLag(entries uint64) string {
	if entries == 0 {
		return "not acknowledging writes yet"
	}
	return terminal.Count(entries, "entry", "entries") + " behind"
}

// lagWarnings says how much is left for each node that is catching up.
func (v *View) lagWarnings() []console.Alert {
	backlogs := make(map[sharding.NodeID]*backlog)
	working := v.workingNodes()
	for _, s := range v.Shards {
		for _, r := range s.Replicas {
			if !r.catchingUp() || !working[r.Node] || !slices.Contains(s.voters, r.Node) {
				continue
			}
			if backlogs[r.Node] == nil {
				backlogs[r.Node] = new(backlog)
			}
			backlogs[r.Node].add(&s, &r)
		}
	}
	var lagging alike
	for _, node := range slices.Sorted(maps.Keys(backlogs)) {
		lagging.add(node, backlogs[node].warning(node, v.roughSize))
	}
	return lagging.grouped("%d nodes are catching up (%s)")
}

// transfers describes the snapshots that a shard's replicas are receiving.
func (s *Shard) transfers(format sizeFormat) (lines []string) {
	for _, r := range s.Replicas {
		if r.Received > 0 {
			lines = append(lines, s.transfer(&r, format))
		}
	}
	return lines
}

// transfer says how much of a snapshot has arrived.
func (s *Shard) transfer(r *Replica, format sizeFormat) string {
	return fmt.Sprintf("%s has received %s of about %s", r.Node, format(r.Received), format(s.snapshotSize(r)))
}

// snapshotSize estimates the size of a replica's snapshot. Sizes on disk differ between replicas.
func (s *Shard) snapshotSize(r *Replica) uint64 { return max(s.Bytes, r.Received) }
