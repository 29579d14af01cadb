package health

import (
	"time"

	"github.com/manykv/manykv/sharding"
)

// How slow nodes are found.
//
// The latency of requests says little about a node: it rises on a hot shard, and falls as soon as a
// sick node is relieved. So each node measures tasks of a fixed size, once a second: how late a
// timer fires, how long a sync takes, and how long calls to three peers take (probeplan.go). It
// also counts the packets lost on those links, and its own work. A Report sums up five such samples
// (report.go). Since nodes keep their own samples, a new leader of the meta group can judge at once.
//
// Fixed limits alone would not do, because all nodes exceed them under overload. Hedged requests would need no
// detection, but cannot bypass a slow leader.
//
// A node is slow if all of these hold (compare.go):
//
//   - In four of the five samples, a measurement was high enough to matter, and four times as high
//     as on its peers.
//   - On its peers it was too low to matter. If all nodes are slow, none is.
//   - The node does not use much more of that resource than its peers. Hot shards, imports,
//     compactions, snapshots and catching up all show as work, which would be no faster elsewhere.
//   - For the network: two peers find their link to the node worse than another of their links, and
//     none finds it good. One bad link has two ends, and convicts neither.
//   - Excluding it excludes no majority, of the cluster or of a shard's replicas that are up.
//
// A slow node has recovered when all its measurements have been close to its peers' for a
// probation, which doubles with each relapse. Missing reports change nothing in either direction. Neither do ambiguous
// measurements, so some slow nodes go undetected.

// These durations count calls of Detector.Judge, which come once a second.
const (
	// firstProbation is short, because most slowness has a single, passing cause.
	firstProbation = 15
	// maxRelapses limits the probation to 16 minutes.
	maxRelapses = 7
	// forgetAfter is how long a node must be healthy for one relapse to be forgotten.
	forgetAfter = 3600
)

// Reports has the current report of each node that has one.
type Reports map[sharding.NodeID]*Report

// Detector decides which nodes are slow. The zero value is ready for use. Replacing a Detector only
// restarts the probations.
type Detector struct{ streaks map[sharding.NodeID]streak }

// streak counts the rounds in which a node has done well since its verdict last changed.
type streak struct {
	slow     bool
	relapses int
	rounds   int
}

// Judge returns the view with the changes that the reports call for. v is the committed view, so
// a change that was not committed is proposed again. now only dates the verdicts.
func (d *Detector) Judge(now time.Time, m *sharding.Map, v View, reports Reports) View {
	streaks := make(map[sharding.NodeID]streak)
	for _, member := range m.Nodes {
		id, n := member.ID, v.Nodes[member.ID]
		s := d.streaks[id]
		if s.slow != n.IsSlow() || s.relapses != n.Relapses {
			s = streak{slow: n.IsSlow(), relapses: n.Relapses}
		}
		if reports[id] != nil && !n.IsDown() {
			found, normal := examine(m, reports, id)
			s.count(found.Cause != "", normal)
			switch {
			case n.IsSlow():
				if s.rounds >= probation(n.Relapses) {
					n.Slow = Slowness{}
				}
			case found.Cause != "" && v.MayExclude(m, id) == nil && sparesShards(m, v, id):
				found.Since = now
				n.Slow, n.Relapses = found, min(n.Relapses+1, maxRelapses)
			case n.Relapses > 0 && s.rounds >= forgetAfter:
				n.Relapses--
			}
			v = v.With(id, n)
		}
		streaks[id] = s
	}
	d.streaks = streaks
	return v
}

// count records a round. An inconclusive one only takes a step back: if it restarted the streak,
// noise would keep a node from ever completing a long probation.
func (s *streak) count(slow, normal bool) {
	switch {
	case slow:
		s.rounds = 0
	case normal:
		s.rounds++
	default:
		s.rounds = max(0, s.rounds-1)
	}
}

func probation(relapses int) int { return firstProbation << (min(max(relapses, 1), maxRelapses) - 1) }

// sparesShards reports whether a node can be excluded without excluding most of a shard's replicas
// that are up. Such a shard would wait for an excluded node, whichever node leads it.
func sparesShards(m *sharding.Map, v View, id sharding.NodeID) bool {
	for s := range len(m.Groups) + 1 {
		up, excluded, holds := 0, 0, false
		for _, replica := range m.Group(sharding.Shard(s)).Replicas {
			if v.Nodes[replica].IsDown() {
				continue
			}
			up++
			holds = holds || replica == id
			if replica == id || v.Excluded(replica) {
				excluded++
			}
		}
		if holds && 2*excluded > up {
			return false
		}
	}
	return true
}
