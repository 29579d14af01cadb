package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// A crash leaves each machine at its last flush. Raft stores no commit index, so it would apply the rest of the
// log only once it has a leader. Until then, stale reads would show deleted keys again.
//
// So a replica records each batch of entries before it applies them (datadir.Applied). At a start, it applies its
// log that far by itself, and serves nothing until it has. That needs no other node: the recorded entry is committed,
// and so is everything before it in a log that has it.
//
// A data shard replays beside Raft, which can vote and hold elections meanwhile, and takes over once it knows enough.

// replayBytes limits how much of a log one step applies. All shards of a node replay at the same time.
const replayBytes = 1 << 20

// noteApplying records the last of the entries that the machine is about to apply.
func (r *Replica) noteApplying(last *fsm.Entry) error {
	err := r.cfg.Applied.NoteEntry(r.shard, last.Index, last.Term)
	if err != nil {
		r.cfg.Fatal(fmt.Errorf("shard %d: record entry %d: %w", r.shard, last.Index, err))
	}
	return err
}

// prepareReplay keeps the replica from serving until its machine is back where it was. It returns the index up to which
// the log must be replayed, or 0.
func (r *Replica) prepareReplay() (through uint64, err error) {
	index, term := r.cfg.Applied.Entry(r.shard)
	last, err := r.logs.LastIndex()
	if err != nil || index > last { // the replica was dropped since, and joins again
		return 0, err
	}
	r.reached.Store(index)
	if !leadsTo(r.logs, r.machine, index, term) {
		return 0, nil
	}
	return index, nil
}

// leadsTo reports whether a log continues the state of a machine up to a later entry.
func leadsTo(log *raftlog.Shard, m fsm.Machine, index, term uint64) bool {
	next := m.Position().Index + 1
	if first, err := log.FirstIndex(); err != nil || first > next || next > index || m.Damage() != nil {
		return false
	}
	var e raft.Log
	return log.GetLog(index, &e) == nil && e.Term == term
}

// replay applies the log up to an index, unless Raft learns first that it is committed. It leaves damage to the
// replica's repair.
func (r *Replica) replay(ctx context.Context, group *raft.Raft, through uint64) {
	step := func(apply func([]fsm.Entry) []fsm.Result) error { return replayStep(r.logs, r.machine, through, apply) }
	for ctx.Err() == nil && r.machine.Position().Index < through && group.CommitIndex() < through {
		if err := r.snapshots.BesideRaft(step); err != nil {
			r.logger.Debug("the replay of the log has stopped", "error", err)
			return
		}
		r.applied()
	}
}

// ReplayCatalogue returns the catalogue to where it was. It must be called before the node serves anything, because
// much of the node reads the catalogue without asking its replica.
func (s *Set) ReplayCatalogue() error {
	index, term := s.cfg.Applied.Entry(sharding.Meta)
	c := s.cfg.Catalogue
	if index <= c.Position().Index {
		return nil
	}
	votes, log := s.cfg.Votes.Shard(uint32(sharding.Meta)), s.cfg.Logs.Shard(uint32(sharding.Meta))
	status, statusErr := datadir.ReadVotingStatus(votes)
	note, noteErr := datadir.ReadSnapshotNote(votes, datadir.KeySnapshot)
	stateLost := note != nil && c.Position().Index < note.Index // the log may have outdated entries before the snapshot
	if statusErr != nil || noteErr != nil || status == datadir.VotingLeaving || stateLost || !leadsTo(log, c, index, term) {
		return nil // damaged notes are reported when the replica is opened
	}
	s.opened.Store(sharding.Meta, nil) // its state is no longer all durable: see skipStoredEntries
	for c.Position().Index < index {
		switch err := replayStep(log, c, index, c.Apply); {
		case fsm.IsDamage(err), errors.Is(err, raftlog.ErrLost): // the replica's repair follows
			return nil
		case err != nil:
			return fmt.Errorf("replay the log of shard %d: %w", sharding.Meta, err)
		}
	}
	return nil
}

// replayStep passes the next entries of a machine's log to apply, but none after an index.
func replayStep(log *raftlog.Shard, m fsm.Machine, through uint64, apply func([]fsm.Entry) []fsm.Result) error {
	var entries []fsm.Entry
	for index, bytes := m.Position().Index+1, 0; index <= through && bytes < replayBytes; index++ {
		var l raft.Log
		if err := log.GetLog(index, &l); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		entries = append(entries, datadir.EntryOf(&l))
		bytes += len(l.Data)
	}
	if len(entries) == 0 {
		return nil
	}
	results, last := apply(entries), len(entries)-1
	if m.Position().Index < entries[last].Index { // the store has failed, or the machine is halted
		return fmt.Errorf("entry %d was not applied: %w", entries[last].Index, results[last].Err)
	}
	return nil
}
