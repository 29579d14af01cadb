package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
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
// If they have trimmed it, it fetches their state. Failing that, it starts over (rebuild.go).
// If a majority can do none of this, the shard waits for an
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
			return logDamage(cause) // it needs no mark, because every start finds it again
		}
		if err := r.snapshots.TrimThrough(index); err != nil {
			return err
		}
		tried = index
	}
}

// guardedLog keeps Raft from panicking at a lost entry that it has yet to apply; it retries reads of
// earlier ones. The replica is cut off from its peers and its machine, and Raft gets a placeholder.
// From then on Raft cannot change the log, so the placeholder leaves no trace.
type guardedLog struct {
	raft.LogStore
	r *Replica
}

// GetLog returns the entry at an index, or a placeholder.
func (l guardedLog) GetLog(index uint64, e *raft.Log) error {
	err := l.LogStore.GetLog(index, e)
	if errors.Is(err, raftlog.ErrLost) && !l.r.raftHasApplied(index) {
		l.r.isolate(logDamage(err))
	}
	if err != nil && !l.r.Can().Store {
		*e = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	return err
}

// StoreLog is StoreLogs for one entry.
func (l guardedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries, unless the log is damaged.
func (l guardedLog) StoreLogs(entries []*raft.Log) error {
	if err := l.r.condition().logDamage; err != nil {
		return err
	}
	return l.LogStore.StoreLogs(entries)
}

// DeleteRange removes entries, unless the log is damaged.
func (l guardedLog) DeleteRange(first, last uint64) error {
	if err := l.r.condition().logDamage; err != nil {
		return err
	}
	return l.LogStore.DeleteRange(first, last)
}

// isolate records damage of the log. RestartAiling then shuts Raft down.
func (r *Replica) isolate(damage error) {
	if trans := r.trans.Load(); trans != nil {
		trans.Abort() // first, so that no peer receives a placeholder
	}
	r.publish(func(c *condition) { c.logDamage = damage })
}

func logDamage(cause error) error { return fmt.Errorf("%w: %w", datadir.ErrQuarantined, cause) }

// raftHasApplied reports whether Raft has passed an entry to the machine, even if it is shutting down.
func (r *Replica) raftHasApplied(index uint64) bool {
	group := r.lastRaft.Load()
	return group != nil && group.AppliedIndex() >= index
}

// restoreEntries fetches a stopped replica's lost entries. This node is among the sources, because
// its disk may read an entry correctly by now.
func (r *Replica) restoreEntries(ctx context.Context) stepOutcome {
	if r.raft.Load() != nil {
		return undecided
	}
	for index, _ := r.logs.Lost(); index != 0; index, _ = r.logs.Lost() {
		restoredFrom := func(node sharding.NodeID) bool {
			copied, err := r.cfg.Peers.Entry(ctx, node, r.shard, index)
			return err == nil && r.logs.Restore(copied) == nil
		}
		if !slices.ContainsFunc(r.newestGroup().Nodes(), restoredFrom) {
			r.requireIfTrimmed(ctx, index)
			return damageStays
		}
	}
	r.logger.Warn("damaged log entries were restored from other nodes")
	return succeeded
}

// requireIfTrimmed gives up a state that ends before a lost entry, if another replica's snapshot includes
// that entry. A copy then replaces both, which needs no majority.
func (r *Replica) requireIfTrimmed(ctx context.Context, lost uint64) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for _, node := range r.copySources(ctx) {
		if status, err := r.cfg.Peers.ReplicaStatus(ctx, node, r.shard); err == nil && status.Snapshot >= lost {
			r.machine.Require(lost)
		}
	}
}

// newestGroup returns the replica's group. There may be no map while the meta group is damaged.
func (r *Replica) newestGroup() *sharding.Group {
	if m := r.cfg.Peers.Map(); m != nil && m.Group(r.shard) != nil {
		return m.Group(r.shard)
	}
	return &r.group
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
