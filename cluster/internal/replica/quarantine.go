package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm"
)

// This file keeps a damaged replica from doing harm until it starts over; see repair.go.

// Quarantined returns why the replica is damaged, or nil if it is not.
func (r *Replica) Quarantined() error {
	if bad := r.quarantine.Load(); bad != nil {
		return *bad
	}
	return r.machine.Damage()
}

// halted returns why the replica applies no entries: it is passive or damaged. Otherwise it returns nil.
func (r *Replica) halted() error {
	if r.passive {
		return errPassive
	}
	return r.Quarantined()
}

// Serves reports whether the replica may answer requests: it is neither halted nor being rebuilt.
func (r *Replica) Serves() bool { return r.halted() == nil && r.rebuilding.Load() == nil }

// damageStatus returns nil for an intact replica.
func (r *Replica) damageStatus() *coordinator.Damage {
	if err := r.Quarantined(); err != nil {
		d := &coordinator.Damage{Cause: err.Error()}
		if waiting := r.repairWaits.Load(); waiting != nil {
			d.Waiting = *waiting
		}
		return d
	}
	if cause := r.rebuilding.Load(); cause != nil {
		return &coordinator.Damage{Cause: *cause, Rebuilding: true}
	}
	return nil
}

// markLogDamaged cuts Raft off from its peers and its machine. RestartAiling then shuts it down.
func (r *Replica) markLogDamaged(cause error) error {
	if trans := r.trans.Load(); trans != nil {
		trans.Abort() // first: see quarantinedLog
	}
	r.quarantine.CompareAndSwap(nil, new(logDamage(cause.Error())))
	return datadir.MarkLogDamaged(r.votes, cause)
}

func logDamage(cause string) error { return fmt.Errorf("%w: %s", datadir.ErrQuarantined, cause) }

// readMarks returns ErrQuarantined if the replica's log cannot be trusted, and finds out whether the
// replica is being rebuilt.
func (r *Replica) readMarks() error {
	installing, err := datadir.ReadSnapshotNote(r.votes, datadir.KeyInstalling)
	if damage := r.machine.Damage(); installing != nil && damage != nil {
		err = datadir.MarkLogDamaged(r.votes, damage) // only the state could tell whether the log was trimmed
	}
	lost, lostErr := datadir.LogDamage(r.votes)
	cause, causeErr := datadir.Rebuilding.Read(r.votes)
	if err := errors.Join(err, lostErr, causeErr); err != nil {
		return err
	}
	if lost != "" {
		return logDamage(lost)
	}
	if cause != "" && r.newcomer.Load() {
		r.rebuilding.Store(&cause)
	}
	return nil
}

// quarantinedLog keeps Raft from panicking when it cannot read a committed entry. Once the log is
// marked as damaged, Raft gets a placeholder instead. That reaches neither a peer nor the machine,
// and cannot make Raft truncate the log.
type quarantinedLog struct {
	raft.LogStore
	r *Replica
}

// GetLog returns the entry at an index, or a placeholder.
func (l quarantinedLog) GetLog(index uint64, e *raft.Log) error {
	err := l.LogStore.GetLog(index, e)
	if err != nil && l.r.quarantine.Load() != nil {
		*e = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	return err
}

// DeleteRange removes entries, unless the log is damaged.
func (l quarantinedLog) DeleteRange(first, last uint64) error {
	if bad := l.r.quarantine.Load(); bad != nil {
		return *bad
	}
	return l.LogStore.DeleteRange(first, last)
}

// applyUnlessHalted applies entries. Those that it refuses have an unknown outcome.
func (s *Set) applyUnlessHalted(r *Replica, entries []fsm.Entry) []fsm.Result {
	err := r.halted()
	if err == nil {
		return s.apply(r.machine, entries)
	}
	results := make([]fsm.Result, len(entries))
	for i := range results {
		results[i].Err = err
	}
	return results
}

// stepDownIfHalted begins to hand a halted leader's group to a voter that can serve it.
func (r *Replica) stepDownIfHalted() {
	if r.halted() == nil || !r.raftLeads() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	running := r.running
	if r.raft.Load() == nil || !r.steppingDown.CompareAndSwap(false, true) {
		return
	}
	r.wakeWatches()
	r.leading.Go(func() {
		defer r.steppingDown.Store(false)
		if to := r.servingSuccessor(running); to != "" {
			ctx, cancel := context.WithTimeout(running, stepTimeout)
			defer cancel()
			r.noteTransfer(r.HandOver(ctx, to)) // the next call tries again
		}
	})
}

// neededForRepair reports whether a server is an intact voter while another voter is damaged. It may
// have the last good copy, because nobody has verified the rest.
func (r *Replica) neededForRepair(ctx context.Context, server raft.ServerID) bool {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout/4) // a dead server must leave time to remove it
	defer cancel()
	voters := r.Voters()
	var intact, damage bool
	for i, p := range r.progressOf(ctx, voters) {
		if p != nil {
			intact = intact || voters[i] == server && !p.Damaged
			damage = damage || p.Damaged
		}
	}
	return intact && damage
}

// servingSuccessor returns the voter that has committed the most among those that may lead, or "".
func (r *Replica) servingSuccessor(ctx context.Context) (best raft.ServerID) {
	voters := r.Voters()
	var commit uint64
	// Repeated transfers to a voter that receives no entries get stuck (hashicorp/raft#696). So after a
	// failed one, or if other disks may be full too, the voter must have caught up.
	if state := r.State(); r.passive || r.failedHandover.Load() == state.Term {
		commit = state.Commit
	}
	for i, p := range r.progressOf(ctx, voters) {
		if p != nil && p.MayLead() && p.Commit >= commit {
			best, commit = voters[i], p.Commit
		}
	}
	return best
}
