package leadership

import (
	"time"

	"github.com/manykv/manykv/sharding"
)

// A transfer is an election, and callers wait for it. If the nodes are short of CPU time, transfers
// time out, leave shards without a leader, and add to the load. So leaders stay where they are until
// the node has been calm for as long as the election churn before lasted. Longer time-outs
// would not help: every failover would take longer, and a larger storm would exceed them too.

const (
	// minCalm is the time without churn that is needed after a single election.
	minCalm = minLeaderAge
	// maxCalm is the time that is needed after long churn.
	maxCalm = 15 * time.Second
)

// electionChurn records the elections that this node's replicas have seen, apart from transfers to the
// preferred leader. A shard that merely stays without a leader causes no churn: it must not keep the
// others unbalanced.
type electionChurn struct {
	seen        map[sharding.Shard]termLeader
	began, last time.Time // the first and last event of the latest period of churn
}

// termLeader is a shard's leader in a term. The leader is "" if there is none.
type termLeader struct {
	term   uint64
	leader sharding.NodeID
}

// observe compares a shard's term and leader with those of the last call.
func (c *electionChurn) observe(now time.Time, s sharding.Shard, r termLeader, preferred sharding.NodeID) {
	before := c.seen[s] // its term is 0 if the replica is new
	c.seen[s] = r
	if before.term > 0 && r != before && (r.leader == "" || r.leader != preferred || r.term > before.term+1) {
		c.note(now)
	}
}

// note records an event.
func (c *electionChurn) note(now time.Time) {
	if now.Sub(c.last) > c.calmNeeded()+minCalm { // otherwise the last period continues
		c.began = now
	}
	c.last = now
}

func (c *electionChurn) calmNeeded() time.Duration {
	return min(max(c.last.Sub(c.began), minCalm), maxCalm)
}

// calm reports whether leaders may be transferred.
func (c *electionChurn) calm(now time.Time) bool { return now.Sub(c.last) >= c.calmNeeded() }
