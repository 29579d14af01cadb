package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// Raft never starts on a log with an entry that was lost to damage (raftlog.ErrLost), and
// RestartAiling restarts it when one is found.
//
// If the machine has applied the entry, a snapshot replaces it. The replica then lacks nothing and
// keeps its vote. That needs no other node, so it also works if all replicas have such damage.
//
// Otherwise the replica may have acknowledged an entry that it no longer has, and is quarantined. It
// fetches the entry from any replica that has it, which needs no leader, and then runs again.
// Failing that, it starts over (repair.go). If a majority can do neither, the shard waits for an
// operator with all its logs: no other replica can prove that it has all committed entries.

// hasLostEntry reports whether the replica's log is known to have a lost entry.
func (r *Replica) hasLostEntry() bool {
	index, _ := r.logs.Lost()
	return index != 0
}

// trimLostEntries removes lost entries from the log, or returns ErrQuarantined if they are needed.
func (r *Replica) trimLostEntries() error {
	for tried := uint64(0); ; { // trimming reads entries, and may find more damage
		index, cause := r.logs.Lost()
		switch {
		case index == 0 && tried != 0:
			r.logger.Warn("a snapshot has replaced damaged log entries", "through", tried)
			return nil
		case index == 0:
			return nil
		case index == tried:
			return logDamage(cause.Error()) // it needs no mark, because every start finds it again
		}
		if err := r.snapshots.TrimThrough(index); err != nil {
			return err
		}
		tried = index
	}
}

// lostEntryLog quarantines a replica as soon as Raft reads a lost entry that it has yet to apply.
// Raft would panic there, whereas it retries reads of earlier entries. Raft then gets a placeholder,
// so this replica has to start over.
type lostEntryLog struct {
	raft.LogStore
	r *Replica
}

// GetLog returns the entry at an index.
func (l lostEntryLog) GetLog(index uint64, e *raft.Log) error {
	err := l.LogStore.GetLog(index, e)
	if errors.Is(err, raftlog.ErrLost) && !l.r.raftHasApplied(index) {
		return errors.Join(err, l.r.markLogDamaged(err))
	}
	return err
}

// raftHasApplied reports whether Raft has passed an entry to the machine, even if it is shutting down.
func (r *Replica) raftHasApplied(index uint64) bool {
	group := r.lastRaft.Load()
	return group != nil && group.AppliedIndex() >= index
}

// restoreEntries fetches a stopped replica's lost entries, and reports whether that has made its
// log whole.
func (s *Set) restoreEntries(ctx context.Context, r *Replica) bool {
	if r.raft.Load() != nil || !r.hasLostEntry() {
		return false
	}
	for index, _ := r.logs.Lost(); index != 0; index, _ = r.logs.Lost() {
		restoredFrom := func(node sharding.NodeID) bool {
			copied, err := s.cfg.Peers.Entry(ctx, node, r.shard, index)
			return err == nil && r.logs.Restore(copied) == nil
		}
		if !slices.ContainsFunc(r.newestGroup().Nodes(), restoredFrom) {
			return false
		}
	}
	r.logger.Warn("damaged log entries were restored from other nodes")
	return true
}

// newestGroup returns the replica's group. There may be no map while the meta group is damaged.
func (r *Replica) newestGroup() *sharding.Group {
	if m := r.cfg.Peers.Map(); m != nil && m.Group(r.shard) != nil {
		return m.Group(r.shard)
	}
	return &r.group
}

// reopen replaces a quarantined replica with a new one that has the same data. Only the control
// goroutine may call it.
func (s *Set) reopen(r *Replica) error {
	s.locks.lock(r.shard)
	defer s.locks.unlock(r.shard)
	if s.Get(r.shard) != r {
		return nil
	}
	if err := s.remove(r.shard); err != nil {
		return err
	}
	if err := s.cfg.Store.Revive(r.shard); err != nil {
		return err
	}
	return s.open(r.newestGroup())
}

// ServeEntry serves peer.MethodEntry. A quarantined replica serves its intact entries, too.
func (s *Set) ServeEntry(request []byte) ([]byte, error) {
	shard, index, err := peer.DecodeEntryRequest(request)
	if err != nil {
		return nil, err
	}
	r := s.Get(shard)
	if r == nil {
		return nil, fmt.Errorf("no replica of shard %d here", shard)
	}
	return r.logs.Copy(index)
}
