package leadership

import (
	"time"

	"github.com/manykv/manykv/internal/timescale"
	"github.com/manykv/manykv/sharding"
)

// A transfer is an election, and callers wait for it. If the nodes are short of CPU time, transfers
// time out, leave shards without a leader, and add to the load. So leaders stay where they are until
// the node has been calm for as long as the unrest before lasted.

const (
	// minCalm is the time without unrest that is needed after a single election.
	minCalm = minLeaderAge
	// maxCalm is the time that is needed after long unrest.
	maxCalm = 15 * time.Second
)

// unrest records the elections that this node's replicas have seen, apart from transfers to the
// preferred leader. A shard that merely stays without a leader is no unrest: it must not keep the
// others unbalanced.
type unrest struct {
	seen        map[sharding.Shard]termLeader
	began, last time.Time // the first and last event of the latest period of unrest
}

// termLeader is a shard's leader in a term. The leader is "" if there is none.
type termLeader struct {
	term   uint64
	leader sharding.NodeID
}

// observe compares a shard's term and leader with those of the last call.
func (u *unrest) observe(now time.Time, s sharding.Shard, r termLeader, preferred sharding.NodeID) {
	before := u.seen[s] // its term is 0 if the replica is new
	u.seen[s] = r
	if before.term > 0 && r != before && (r.leader == "" || r.leader != preferred || r.term > before.term+1) {
		u.note(now)
	}
}

// note records an event.
func (u *unrest) note(now time.Time) {
	if now.Sub(u.last) > u.calmNeeded()+timescale.Of(minCalm) { // otherwise the last period continues
		u.began = now
	}
	u.last = now
}

func (u *unrest) calmNeeded() time.Duration {
	return min(max(u.last.Sub(u.began), timescale.Of(minCalm)), timescale.Of(maxCalm))
}

// calm reports whether leaders may be transferred.
func (u *unrest) calm(now time.Time) bool { return now.Sub(u.last) >= u.calmNeeded() }
