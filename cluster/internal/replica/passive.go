package replica

import (
	"errors"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/sharding"
)

// A node that has no room to apply its logs opens passive replicas. They vote and commit, so that
// replicas on other nodes can start over. Like a replica with a damaged state, a passive one skips
// the entries that Raft passes to it, takes no snapshot and serves nothing. The entries stay in the
// log, and the replica that replaces it applies them.
//
// Blocking the state machine would not work: Raft stops responding after 128 unapplied batches.

var errPassive = errors.New("the disk has no room to apply the replica's log")

// OpenPassive opens some of the placed replicas as passive ones. Only the control goroutine may
// call it, and only before OpenPlaced.
func (s *Set) OpenPassive(m *sharding.Map, wanted func(*sharding.Group, sharding.NodeID) bool) error {
	for i := range m.Groups {
		g := &m.Groups[i]
		// A child that has never run may get its state from a parent that stays closed.
		ran, err := datadir.HasRun(s.cfg.Votes.Shard(uint32(g.Shard)))
		if err == nil && ran && wanted(g, s.cfg.Peers.Self().Name) {
			err = s.openPlaced(m, g, condition{passive: true})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ClosePassive closes the passive replicas, so that OpenPlaced can replace them. Only the control
// goroutine may call it.
func (s *Set) ClosePassive() error {
	return inParallel(s.All(), func(r *Replica) error {
		if !r.condition().passive {
			return nil
		}
		return s.remove(r.shard)
	})
}
