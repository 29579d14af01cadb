package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/snapshot"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// HasSurplus reports whether this node has data of shards that a map places elsewhere.
func (s *Set) HasSurplus(m *sharding.Map) (bool, error) {
	here, err := s.local()
	return slices.ContainsFunc(here, func(shard sharding.Shard) bool { return !s.placedHere(m, shard) }), err
}

// DropSurplus drops the replicas that a map no longer places on this node. An outdated map must
// never make a node delete data, so the leader of the meta group must have confirmed this one. done
// is false if DropSurplus must be called again.
func (s *Set) DropSurplus(ctx context.Context, confirmed *sharding.Map) (done bool, err error) {
	// This map may be new to the node. A child that is opened after its parent's drop has no vote: see skippedSplit.
	if err := s.OpenPlaced(confirmed); err != nil {
		return false, err
	}
	here, err := s.local()
	if err != nil {
		return false, err
	}
	surplus := slices.DeleteFunc(here, func(shard sharding.Shard) bool { return s.mayKeep(confirmed, shard) })
	needed := make([]bool, len(surplus))
	wait.Each(slices.All(surplus), func(i int, shard sharding.Shard) { needed[i] = !s.leaveGroup(ctx, confirmed.Group(shard)) })
	for i, shard := range slices.Backward(surplus) { // a child that has never run cannot begin without its parent
		if needed[i] {
			if err := s.keepOpen(confirmed.Group(shard)); err != nil {
				return false, err
			}
			continue
		}
		if done, err := s.dropSurplus(ctx, shard); !done {
			return false, err
		}
	}
	return !slices.Contains(needed, true), nil
}

// leaveGroup reports whether a group no longer counts on the vote of this node's surplus replica. A
// cancelled move takes its receiver off the map first, and the group may need that vote to remove it.
func (s *Set) leaveGroup(ctx context.Context, g *sharding.Group) bool {
	if !s.mayBeVoter(g.Shard) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, s.Net.Patience(stepTimeout))
	defer cancel()
	if r := s.Get(g.Shard); r != nil && r.leadsOthers() { // callers cannot find a leader that the map lacks
		r.noteTransfer(r.HandOver(ctx, r.cfg.Leadership.Successor(ctx, r, r.minSuccessorCommit()))) // the next call tries again
		return false
	}
	leader := s.leaderStatus(ctx, g) // a removed server may never receive its removal
	return leader.Leader != "" && !slices.Contains(leader.Voters, s.cfg.Peers.Self().Name)
}

// mayBeVoter reports whether other servers may rely on this node's vote in a shard, as far as it knows.
func (s *Set) mayBeVoter(shard sharding.Shard) bool {
	if r := s.Get(shard); r != nil {
		return r.Can().Vote && len(r.Voters()) > 1 && slices.Contains(r.Voters(), r.self)
	}
	votes := s.cfg.Votes.Shard(uint32(shard))
	ran, ranErr := datadir.HasRun(votes)
	status, statusErr := datadir.ReadVotingStatus(votes)
	return ranErr != nil || statusErr != nil || ran && status == datadir.VotingFull
}

// keepOpen opens a surplus replica, which a start leaves closed.
func (s *Set) keepOpen(g *sharding.Group) error {
	closed := s.locks.lock(g.Shard)
	defer s.locks.unlock(g.Shard)
	if closed || s.Get(g.Shard) != nil {
		return nil
	}
	return s.open(g)
}

// local returns the shards of which this node has any data, sorted. That includes leftovers of a
// crash: a log without a state, or a state without a log.
func (s *Set) local() ([]sharding.Shard, error) {
	here, err := s.cfg.Store.Shards()
	if err != nil {
		return nil, err
	}
	for _, shard := range s.cfg.Logs.Shards() {
		here = append(here, sharding.Shard(shard))
	}
	here = slices.AppendSeq(here, maps.Keys(s.All()))
	slices.Sort(here)
	return slices.Compact(here), nil
}

// dropSurplus closes a replica, and drops it unless a map that is confirmed after that places it on
// this node: while it was open, it may have got back its vote and acknowledged entries that would
// be erased. A replica that stays is opened again. done is false if no map was confirmed.
func (s *Set) dropSurplus(ctx context.Context, shard sharding.Shard) (done bool, err error) {
	s.locks.lock(shard)
	open := s.Get(shard) != nil
	err = s.remove(shard)
	s.locks.unlock(shard)
	if err != nil {
		return false, err
	}
	m, unconfirmed := s.confirmedMap(ctx)
	s.locks.lock(shard)
	defer s.locks.unlock(shard)
	if s.Get(shard) != nil { // a newer map has it here again, and a split of its parent has opened it
		return false, nil
	}
	if unconfirmed == nil && !s.mayKeep(m, shard) {
		err := errors.Join(s.drop(shard), datadir.Rebuilding.Write(s.cfg.Votes.Shard(uint32(shard)), ""))
		return err == nil, err
	}
	if open {
		if err := s.open(s.cfg.Peers.Map().Group(shard)); err != nil {
			return false, err
		}
	}
	if unconfirmed != nil {
		s.cfg.Logger.Debug("no confirmed map", "error", unconfirmed)
	}
	return unconfirmed == nil, nil
}

func (s *Set) confirmedMap(ctx context.Context) (*sharding.Map, error) {
	ctx, cancel := context.WithTimeout(ctx, peer.RefreshEvery)
	defer cancel()
	return s.cfg.Peers.ConfirmedMap(ctx)
}

// mayKeep reports whether this node may keep a shard according to a confirmed map. If another data
// directory has taken this node's place, everything is kept, since an operator may still need the
// data.
func (s *Set) mayKeep(m *sharding.Map, shard sharding.Shard) bool {
	self := s.cfg.Peers.Self()
	me, ok := m.Node(self.Name)
	return ok && me.Storage != self.Storage || s.placedHere(m, shard)
}

// placedHere reports whether the local data of a shard must be kept. That includes data of a shard
// that is not in the map: a newer version may know the shard.
func (s *Set) placedHere(m *sharding.Map, shard sharding.Shard) bool {
	g := m.Group(shard)
	return g == nil || s.Placed(m, g)
}

// drop closes this node's replica of a shard, if it is open, and removes its data. If a crash
// interrupts it, open or DropSurplus removes the rest after the next start.
func (s *Set) drop(shard sharding.Shard) error {
	if err := s.remove(shard); err != nil {
		return err
	}
	votes := s.cfg.Votes.Shard(uint32(shard))
	if err := datadir.VotingLeaving.Record(votes); err != nil {
		return err
	}
	failpoint.Point("cluster.drop.recorded")
	if err := s.cfg.Store.Drop(shard); err != nil {
		return err
	}
	failpoint.Point("cluster.drop.store")
	if err := s.cfg.Logs.Shard(uint32(shard)).Drop(); err != nil {
		return err
	}
	failpoint.Point("cluster.drop.log")
	if err := errors.Join(snapshot.Forget(votes), datadir.LogDamaged.Write(votes, "")); err != nil {
		return err
	}
	if err := datadir.VotingJoining.Record(votes); err != nil {
		return fmt.Errorf("shard %d: %w", shard, err)
	}
	s.cfg.Logger.Info("replica dropped", "shard", shard)
	return nil
}
