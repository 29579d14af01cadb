package replica

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A replica that starts over drops its state and its log, and returns as a joining replica. Package space
// decides when that is worthwhile for lack of room, and this file whether it is safe. rebuild.go has
// the conditions for a damaged replica, which cannot tell what it has.

// SnapshotTooLarge reports whether the last snapshot that this replica received did not fit.
func (r *Replica) SnapshotTooLarge() bool { return r.snapshots.TooLarge() }

// Replaceable reports whether StartOver would drop an open replica now. It writes nothing, and any
// goroutine may call it.
func (s *Set) Replaceable(ctx context.Context, shard sharding.Shard) bool {
	return s.replaceable(ctx, s.cfg.Peers.Map(), s.Get(shard))
}

func (s *Set) replaceable(ctx context.Context, m *sharding.Map, r *Replica) bool {
	if r == nil || m == nil {
		return false
	}
	// A replica without a state has only its log to give up. Other damage is left to its repair.
	if damage := r.condition().damage(); damage != nil && !errors.Is(damage, fsm.ErrStateLost) {
		return false
	}
	return s.mayStartOver(m, r) && s.othersHaveLog(ctx, m, r)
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
	return s.startOver([]*Replica{r}, wasOpen, func() bool { return s.replaceable(ctx, m, r) })
}

// startOver stops replicas, and drops them if they are still replaceable then. Until they have
// stopped they can acknowledge more entries, and another replica that starts over can count on them.
func (s *Set) startOver(group []*Replica, open bool, replaceable func() bool) (done bool, err error) {
	if open && !s.hasAll(group) {
		return false, nil // one has moved away
	}
	if err := forEach(group, (*Replica).Close); err != nil {
		return false, err
	}
	if !replaceable() {
		if open {
			err = forEach(group, (*Replica).Open)
		}
		return false, err
	}
	err = forEach(group, func(r *Replica) (err error) {
		done, err = s.dropStopped(r)
		return err
	})
	if err == nil && open {
		m := s.cfg.Peers.Map()
		err = forEach(group, func(r *Replica) error { return s.openPlaced(m, m.Group(r.shard), condition{}) })
	}
	return done, err
}

// dropStopped drops a replica that starts over, unless its parent has opened another one meanwhile.
func (s *Set) dropStopped(r *Replica) (done bool, err error) {
	s.locks.lock(r.shard)
	defer s.locks.unlock(r.shard)
	if now := s.Get(r.shard); now != nil && now != r {
		return false, nil
	}
	if cause := r.condition().damage(); cause != nil {
		r.logger.Warn("a damaged replica starts over", "cause", cause)
		s.repairs.Add(1)
		if err := datadir.Rebuilding.Write(r.votes, cause.Error()); err != nil {
			return false, err
		}
	}
	err = s.drop(r.shard)
	return err == nil, err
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
	intact, _ := r.committedBy(ctx, m, replicas, last)
	return 2*intact > len(replicas)
}

// committedBy counts the replicas on other nodes that may vote and have committed an entry.
func (r *Replica) committedBy(
	ctx context.Context, m *sharding.Map, nodes []sharding.NodeID, index uint64,
) (intact, damaged int) {
	for _, p := range r.progressOf(ctx, r.otherServers(m, nodes)) {
		switch {
		case p == nil || p.Commit < index:
		case p.Damaged:
			damaged++
		default:
			intact++
		}
	}
	return intact, damaged
}

// otherServers returns the servers of some nodes, without this one.
func (r *Replica) otherServers(m *sharding.Map, nodes []sharding.NodeID) (servers []raft.ServerID) {
	for _, id := range nodes {
		if node, known := m.Node(id); known && id != r.cfg.Peers.Self().Name {
			servers = append(servers, datadir.ServerOf(node))
		}
	}
	return servers
}

// progressOf asks servers for their progress. It is nil for joining replicas and for those that don't answer.
func (r *Replica) progressOf(ctx context.Context, servers []raft.ServerID) []*peer.Progress {
	all := make([]*peer.Progress, len(servers))
	wait.Each(slices.All(servers), func(i int, server raft.ServerID) {
		if p, err := r.cfg.Peers.Progress(ctx, server, r.shard); err == nil && !p.Joining {
			all[i] = &p
		}
	})
	return all
}
