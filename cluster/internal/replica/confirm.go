package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Confirmed waits until a leading replica has applied everything acknowledged before the call, and
// returns the index of the last such entry.
func (r *Replica) Confirmed(ctx context.Context) (index uint64, err error) {
	if index, err = r.cfg.Confirmer.Begin(r, kv.Linearizable).Wait(ctx); err == nil {
		err = r.machine.Wait(ctx, index)
	}
	return index, err
}

// CatchUp waits until the replica has applied what was committed when CatchUp was first called.
// That needs a leader: a follower knows no committed entries before the leader has reached it.
func (r *Replica) CatchUp(ctx context.Context) error {
	if err := r.condition().halted(); err != nil {
		return err
	}
	due, err := r.catchUpTarget(ctx)
	if err != nil {
		return err
	}
	if err := r.machine.Wait(ctx, due); err != nil {
		return fmt.Errorf("it has applied entry %d of %d: %w", r.machine.Position().Index, due, err)
	}
	return nil
}

// catchUpTarget returns the commit index at the time of its first call. A replica that has applied this
// entry has caught up; under steady writes it never reaches the latest one.
func (r *Replica) catchUpTarget(ctx context.Context) (uint64, error) {
	if r.target.Load() == 0 {
		index, err := r.committed(ctx)
		if err != nil {
			return 0, err
		}
		r.target.CompareAndSwap(0, index)
	}
	return r.target.Load(), nil
}

// committed returns the commit index of the shard, as confirmed by its leader.
func (r *Replica) committed(ctx context.Context) (uint64, error) {
	switch leader := r.Leader(); leader {
	case "":
		return 0, errors.New("no leader has reached it")
	case r.cfg.Peers.Self().Name:
		return r.cfg.Confirmer.Begin(r, kv.Linearizable).Wait(ctx)
	default:
		return r.cfg.Peers.ReadIndex(ctx, leader, r.shard)
	}
}

// CheckTerm answers a leader's TermCheck for this node's replica.
func (s *Set) CheckTerm(a readindex.TermCheck) readindex.TermAnswer {
	if r := s.Get(a.Shard); r != nil {
		return r.checkTerm(a)
	}
	return readindex.Denied
}

// AsLeader returns this node's replica of a shard, or nil.
func (s *Set) AsLeader(shard sharding.Shard) readindex.Leader {
	if r := s.Get(shard); r != nil {
		return r
	}
	return nil
}
