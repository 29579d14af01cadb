package snapshot

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/raftlog"
)

// takeTimeout is how long Take waits for Raft, which flushes the store. If a shard takes longer,
// the journal copies its log entries instead of freeing them.
const takeTimeout = 10 * time.Second

// Take makes Raft take a snapshot, unless another one is being taken or installed.
func (s *Store) Take(ctx context.Context, group *raft.Raft) error {
	if !s.inRaft.TryLock() {
		return errors.New("another snapshot is being taken or installed")
	}
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	err := wait.Until(ctx, func() error { // Snapshot and Error may block until Raft is shut down
		defer s.inRaft.Unlock()
		return group.Snapshot().Error()
	})
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// CoverStored takes a snapshot without Raft and without a flush. The machine's state must be durable, and Raft
// must not be running. If the log does not lead from the current snapshot to that state, the current one stays.
func (s *Store) CoverStored() error {
	note, err := s.noteOfState()
	if err != nil || note == nil {
		return err
	}
	return s.takeLocal(note)
}

// TakeStored is CoverStored, and also removes all entries that the snapshot covers.
func (s *Store) TakeStored() error {
	if err := s.CoverStored(); err != nil {
		return err
	}
	first, firstErr := s.cfg.Log.FirstIndex()
	last, lastErr := s.cfg.Log.LastIndex()
	covered, _ := s.Covered()
	stateLost := s.cfg.Machine.Position().Index < covered // then recovery may need the entries
	if err := errors.Join(firstErr, lastErr); err != nil || first == last || first > covered || stateLost {
		return err
	}
	return s.cfg.Log.DeleteRange(first, min(covered, last-1)) // an empty log would count as lost
}

// noteOfState returns a note for the machine's position, or nil if the log does not lead there from the current
// snapshot.
func (s *Store) noteOfState() (*datadir.SnapshotNote, error) {
	return s.noteAt(s.cfg.Machine.Position())
}

// noteAt is noteOfState for a position that the machine has had.
func (s *Store) noteAt(applied fsm.Position) (*datadir.SnapshotNote, error) {
	covered, installed := s.Covered()
	first, err := s.cfg.Log.FirstIndex()
	if err != nil || applied.Index <= covered || first > covered+1 {
		return nil, err
	}
	var e raft.Log
	switch err := s.cfg.Log.GetLog(applied.Index, &e); {
	case errors.Is(err, raft.ErrLogNotFound), err == nil && e.Term != applied.Term: // an installed state is ahead of the log
		return nil, nil
	case errors.Is(err, raftlog.ErrLost):
		if applied.Index <= installed { // otherwise the machine has applied this very entry
			return nil, nil
		}
	case err != nil:
		return nil, err
	}
	note := &datadir.SnapshotNote{Index: applied.Index, Term: applied.Term}
	if current := s.Note(); current != nil {
		note.ConfigIndex, note.Config = current.ConfigIndex, current.Config
	}
	for index := covered + 1; index <= applied.Index; index++ {
		if !s.cfg.Log.MayBeConfiguration(index) {
			continue
		}
		switch err := s.cfg.Log.GetLog(index, &e); {
		case errors.Is(err, raftlog.ErrLost): // the voters are unknown
			return nil, nil
		case err != nil:
			return nil, err
		}
		if e.Type == raft.LogConfiguration {
			note.ConfigIndex, note.Config = index, raft.DecodeConfiguration(e.Data)
		}
	}
	return note, nil
}
