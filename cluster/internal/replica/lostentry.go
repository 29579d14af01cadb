package replica

import (
	"cmp"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/raftlog"
)

// Raft never starts on a log with an entry that was lost to damage (raftlog.ErrLost), and
// RestartAiling restarts it when one is found.
//
// If the machine has applied the entry, a snapshot replaces it. The replica then lacks nothing and
// keeps its vote. That needs no other node, so it also works if all replicas have such damage.
//
// Otherwise the replica may have acknowledged an entry that it no longer has, and is quarantined
// until it can start over (repair.go). If that happens to a majority, the shard waits for an
// operator: no other replica can prove that it has all committed entries. The logs are kept.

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
			return cmp.Or(r.markLogDamaged(cause), r.Quarantined())
		}
		if err := r.snapshots.TrimThrough(index); err != nil {
			return err
		}
		tried = index
	}
}

// lostEntryLog quarantines a replica as soon as Raft reads a lost entry that it has yet to apply.
// Raft would panic there, whereas it retries reads of earlier entries.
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
