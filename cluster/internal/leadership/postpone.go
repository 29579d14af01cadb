package leadership

import (
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/sharding"
)

// A leader that is sending its shard to a follower keeps the leadership, unless it is unfit. A
// successor would let the transfer finish, but could not continue it after an interruption.

const (
	// maxPostponement limits that wait, since a follower may need one snapshot after another. It is
	// enough to send 200 GiB at the default rate.
	maxPostponement = time.Hour
	// postponementGap is the time without an attempt after which a move is no longer considered due.
	// Attempts are seconds apart.
	postponementGap = 5 * time.Minute
)

// postponements has the shards whose leadership is due to move, and waits. Any goroutine may use it.
type postponements struct {
	mu     sync.Mutex
	shards map[sharding.Shard]postponement
}

// postponement has the times of the first and the last attempt to move a leadership.
type postponement struct{ first, last time.Time }

// awaitsSnapshot reports whether a leadership that is due to move should stay for now.
func (b *Balancer) awaitsSnapshot(m *sharding.Map, r *replica.Replica) bool {
	return r.SendsSnapshot() && b.fitness(m, b.self(), r.Shard()) == fit && b.postponed.extend(r.Shard())
}

// extend records an attempt to move a shard's leadership, and reports whether it may wait any longer.
func (p *postponements) extend(s sharding.Shard) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, waiting := time.Now(), p.shards[s]
	if now.Sub(waiting.last) > postponementGap {
		waiting.first = now
	}
	waiting.last = now
	p.shards[s] = waiting
	return now.Sub(waiting.first) < maxPostponement
}
