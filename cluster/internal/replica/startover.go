package replica

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A replica that starts over drops its state and its log, and returns as a newcomer. Package space
// decides when that is worthwhile. This file decides whether it is safe, whatever the reason.

// SnapshotTooLarge reports whether the last snapshot that this replica received did not fit.
func (r *Replica) SnapshotTooLarge() bool { return r.snapshots.TooLarge() }

// EndInterruptedTransfers closes the streams that wait for followers to return.
func (s *Set) EndInterruptedTransfers() (err error) {
	for _, r := range s.All() {
		err = errors.Join(err, r.snapshots.CloseInterrupted())
	}
	return err
}

// Replaceable reports whether StartOver would drop an open replica now. It writes nothing, and any
// goroutine may call it.
func (s *Set) Replaceable(ctx context.Context, shard sharding.Shard) bool {
	return s.replaceable(ctx, s.cfg.Peers.Map(), s.Get(shard))
}

func (s *Set) replaceable(ctx context.Context, m *sharding.Map, r *Replica) bool {
	return r != nil && m != nil && s.mayStartOver(m, r) && s.othersHaveLog(ctx, m, r)
}

// StartOver drops this node's replica of a data shard, and reports whether it has done so. It does
// only if a majority of the shard's replicas has all of its entries, so that an acknowledged write
// stays on a majority's disks. An open replica is replaced with an empty one; one that was not open
// is left to OpenPlaced. Only the control goroutine may call it.
func (s *Set) StartOver(ctx context.Context, shard sharding.Shard) (done bool, err error) {
	m, r := s.cfg.Peers.Map(), s.Get(shard)
	wasOpen := r != nil
	if !wasOpen {
		r, err = s.unopened(shard)
	}
	if !s.replaceable(ctx, m, r) {
		return false, err
	}
	s.locks.lock(shard)
	err = s.remove(shard)
	s.locks.unlock(shard)
	if err != nil {
		return false, err
	}
	// Until now it could acknowledge more entries, and another replica that starts over could count on it.
	done = s.replaceable(ctx, m, r)
	s.locks.lock(shard)
	defer s.locks.unlock(shard)
	if s.Get(shard) != nil { // its parent has opened it again
		return false, nil
	}
	if done {
		if err := s.drop(shard); err != nil {
			return false, err
		}
	}
	if wasOpen {
		err = s.open(m.Group(shard))
	}
	return done, err
}

// mayStartOver reports whether a replica's shard is neither moving nor splitting. A child that has never run
// here cannot begin without its parent.
func (s *Set) mayStartOver(m *sharding.Map, r *Replica) bool {
	g := m.Group(r.shard)
	if r.data == nil || g == nil || g.Adding != "" || g.Removing != "" || m.Splitting() != nil || r.Leads() {
		return false
	}
	for _, c := range r.data.Children() {
		if child := m.Group(c.Shard); child == nil || s.Placed(m, child) && s.Get(c.Shard) == nil {
			return false
		}
	}
	return true
}

// othersHaveLog reports whether a majority of a shard's replicas, without this one, has committed
// as far as its log, its snapshot and its state reach.
func (s *Set) othersHaveLog(ctx context.Context, m *sharding.Map, r *Replica) bool {
	last, err := r.logs.LastIndex()
	if err != nil {
		return false
	}
	_, state := r.snapshots.Covered()
	last = max(last, state, r.machine.Position().Index) // a damaged log may end before the state
	replicas := m.Group(r.shard).Replicas
	var have atomic.Int64
	wait.Each(slices.All(replicas), func(_ int, id sharding.NodeID) {
		node, known := m.Node(id)
		if !known || id == s.cfg.Peers.Self().Name {
			return
		}
		p, err := s.cfg.Peers.Progress(ctx, datadir.ServerOf(node), r.shard)
		if err == nil && !p.Newcomer && p.Commit >= last {
			have.Add(1)
		}
	})
	return 2*int(have.Load()) > len(replicas)
}
