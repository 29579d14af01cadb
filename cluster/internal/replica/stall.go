package replica

import (
	"fmt"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/kv"
)

// A shard can keep its leader and yet commit nothing for minutes, for example while the only live follower receives a
// snapshot. Raft holds its proposals all that time, even if their callers have given up, and they count against the
// budget that all shards of the node share. Two rules leave room for the other shards: no shard takes all of the
// budget, and a shard that has stalled takes no more.

const (
	// stallTime is how long Raft may answer no proposal before further ones are refused. A leader that has merely
	// lost its majority steps down earlier.
	stallTime = 2 * peer.ElectionTimeout
	// smallAdvantage is how many times the free budget a shard may hold and still take small writes, so that its
	// large ones don't crowd them out.
	smallAdvantage = 8
)

// checkProgress returns an error if the shard has stalled.
func (q *proposer) checkProgress() error {
	q.charging.Lock()
	defer q.charging.Unlock()
	if q.charged > 0 && time.Since(q.progressed) > stallTime {
		return fmt.Errorf("%w: shard %d has committed no write for %v", kv.ErrUnavailable, q.r.shard, stallTime)
	}
	return nil
}

// noteProgress records that Raft has answered an entry.
func (q *proposer) noteProgress() {
	q.charging.Lock()
	defer q.charging.Unlock()
	q.progressed = time.Now()
}

// charge takes bytes from the node's budget for writes, unless the shard already holds as much as is free. So n shards
// leave about 1/(n+1) of the budget. It reports whether it has taken them; then discharge must follow.
func (q *proposer) charge(bytes int64) bool {
	q.charging.Lock()
	defer q.charging.Unlock()
	held := q.charged
	if bytes < fullRound {
		held /= smallAdvantage
	}
	if held > 0 && held >= q.r.cfg.Writes.Free() {
		return false
	}
	if !q.r.cfg.Writes.TakeOrExceed(bytes) {
		return false
	}
	if q.charged == 0 {
		q.progressed = time.Now()
	}
	q.charged += bytes
	return true
}

func (q *proposer) discharge(bytes int64) {
	q.charging.Lock()
	defer q.charging.Unlock()
	q.charged -= bytes
	q.r.cfg.Writes.Give(bytes)
}
