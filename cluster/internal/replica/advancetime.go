package replica

import (
	"context"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Only kvtest makes shard time jump, through these two methods of a fault.Leader.

// ShardTime returns the time of a shard that this node leads. It commits an entry first, because the
// clock of a new or deposed leader may be far behind.
func (s *Set) ShardTime(ctx context.Context, shard sharding.Shard) (uint64, error) {
	r := s.Get(shard)
	if err := r.advanceTime(ctx, 0); err != nil {
		return 0, err
	}
	return r.machine.Time(), nil
}

// AdvanceTime commits an entry with at least the given time in a shard that this node leads.
func (s *Set) AdvanceTime(ctx context.Context, shard sharding.Shard, to uint64) error {
	return s.Get(shard).advanceTime(ctx, to)
}

// advanceTime is Set.AdvanceTime. r may be nil.
func (r *Replica) advanceTime(ctx context.Context, to uint64) error {
	if r == nil || !r.Leads() {
		return peer.ErrNotLeader
	}
	r.stamping.Lock()
	if c := r.termClock(); c != nil && r.Now() < to {
		r.clock.CompareAndSwap(c, &shardClock{term: c.term, base: to, at: r.cfg.Uptime.Now(), final: c.final})
	}
	r.stamping.Unlock()
	if err := r.sweepOnce(ctx, codec.AppendSweep(nil, 1)); err != nil {
		return err
	}
	if r.machine.Time() < to { // the clock of a later term has stamped the entry
		return peer.ErrNotLeader
	}
	return nil
}
