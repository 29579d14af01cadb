package health

import (
	"slices"
	"time"

	"github.com/manykv/manykv/sharding"
)

const (
	// downAfter is how long a node must be unreachable to be down. Gossip has its own delay, but a
	// leader that has just started knows no other node yet.
	downAfter = 2 * time.Second
	// maxElapsed limits the downtime that one observation adds. After a longer gap, the observer
	// itself was suspended, and knows nothing about that time.
	maxElapsed = 5 * time.Second
	// maxUnsaved limits by how much one change of leaders can delay healing.
	maxUnsaved = time.Minute
)

// Outages decides which nodes are down or lost. Each leader of the meta group begins a new one.
//
// Comparing the clock with the start of an outage would declare nodes lost after a clock jump, or
// after the whole cluster was switched off. A timer in the leader's memory would never expire if
// leaders kept changing. So each leader adds the downtime that it has observed itself to the sum
// in the view. It saves the sum at doubling intervals, so that at least half of a short term counts.
type Outages struct {
	HealAfter time.Duration // the downtime after which a node is lost; 0 means never

	watched map[sharding.NodeID]watchedOutage
}

type watchedOutage struct {
	Outage
	inherited time.Duration // the downtime that earlier leaders have observed
}

// Observation is what the leader of the meta group sees at one moment.
type Observation struct {
	Unreachable []sharding.NodeID
	// Crashing are those of them that report a crash loop. They are down at once, because such a node may otherwise
	// take over the meta group at each start, so that no leader observes it for long enough.
	Crashing []sharding.NodeID
	Now      time.Time     // the wall clock's time, for display only
	Elapsed  time.Duration // the monotonic time since the previous observation
}

// Observe returns the saved view with up-to-date outages, and whether the difference is worth
// saving. The saved view must include all decisions of earlier leaders.
func (o *Outages) Observe(saved View, seen Observation) (current View, save bool) {
	before := o.watched
	o.watched = make(map[sharding.NodeID]watchedOutage, len(seen.Unreachable))
	current = saved
	for _, id := range seen.Unreachable {
		n := saved.Nodes[id]
		w, known := before[id]
		switch {
		case known:
			w.For += min(seen.Elapsed, maxElapsed)
		case n.IsDown():
			w = watchedOutage{Outage: n.Down, inherited: n.Down.For}
		default:
			w.Since = seen.Now
		}
		w.Lost = o.HealAfter > 0 && w.For >= o.HealAfter
		o.watched[id] = w
		if w.For >= downAfter || slices.Contains(seen.Crashing, id) {
			save = save || !n.IsDown() || o.worthSaving(n.Down, w)
			n.Down = w.Outage
			current = current.With(id, n)
		}
	}
	for id, n := range saved.Nodes {
		if _, unreachable := o.watched[id]; n.IsDown() && !unreachable {
			n.Down = Outage{}
			current, save = current.With(id, n), true
		}
	}
	return current, save
}

func (o *Outages) worthSaving(saved Outage, w watchedOutage) bool {
	interval := (w.For - w.inherited) / 2
	if w.For < o.HealAfter {
		interval = min(interval, maxUnsaved)
	}
	return w.Lost != saved.Lost || w.For-saved.For > interval
}

// sparePercent is the share of a disk that rebuilding leaves for new data. It exceeds the share at
// which a node warns that its disk is low.
const sparePercent = 20

// HasRoomForMove reports whether a node may take a replica in an automatic move. A missing copy or an uneven load is
// only a risk, while full disks stop writes. So the node must keep sparePercent of its disk or, if
// other files take most of that disk, enough room to double its data. All sizes are in bytes.
func HasRoomForMove(disk, room, stored, replica int64) bool {
	return room-replica > min(disk/100*sparePercent, stored+replica)
}
