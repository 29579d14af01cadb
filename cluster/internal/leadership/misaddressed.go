package leadership

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/sharding"
)

// A node is misaddressed if its peers cannot reach it at its advertised address. It replicates and votes, but
// clients cannot write to the shards that it leads. So it hands them over, even to a slow or drained node,
// and other nodes give it a shard only if they cannot keep it. It may still win an election (excluded.go says why).
//
// The diagnosis may be wrong: an address may work only for clients. That then holds for all nodes, so
// misaddressed nodes treat each other like any others, and balance, drain and move as usual.

var errMisaddressed = errors.New("the node cannot be reached at its advertised address")

// misaddressed reports whether this node is misaddressed. Of other nodes, only their own answers tell (callReach).
func (b *Balancer) misaddressed() bool { return b.cfg.Peers.AddrCheck().Problem != "" }

// yield transfers the shards that this node leads although it is misaddressed.
func (b *Balancer) yield(ctx context.Context, m *sharding.Map) {
	if !b.misaddressed() || time.Now().Before(b.yieldAfter) {
		return
	}
	var kept atomic.Bool
	attempts := make(map[sharding.Shard]func() (failed bool))
	for _, r := range b.leading(func(*replica.Replica) bool { return true }) {
		attempts[r.Shard()] = func() bool {
			to, err := b.bestSuccessor(ctx, m, r, handover{reason: yielding})
			if err != nil {
				kept.Store(true)
				return false
			}
			return !b.transfer(ctx, r, to)
		}
	}
	b.attemptEvacuations(attempts)
	if kept.Load() {
		b.yieldAfter = time.Now().Add(checkPause)
	}
}
