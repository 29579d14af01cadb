package snapshot

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/wait"
)

// takeTimeout is how long Take waits for Raft, which flushes the store. If a shard takes longer,
// the journal copies its log entries instead of freeing them.
const takeTimeout = 10 * time.Second

// Take makes Raft take a snapshot, unless another one is being taken or installed. It calls prepare
// once no other snapshot can begin, since Raft reads at the end of a snapshot how many entries to
// keep.
func (s *Store) Take(ctx context.Context, group *raft.Raft, prepare func() error) error {
	if !s.inRaft.TryLock() {
		return errors.New("another snapshot is being taken or installed")
	}
	if err := prepare(); err != nil {
		s.inRaft.Unlock()
		return err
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

// TakeStored takes a snapshot without Raft and without a flush, and removes the entries before it. The machine's state
// must be durable, and Raft must not be running. It does nothing unless the log leads from the current snapshot to
// that state.
func (s *Store) TakeStored() error {
	applied := s.cfg.Machine.Position()
	note := &datadir.SnapshotNote{Index: applied.Index, Term: applied.Term}
	covered, _ := s.Covered()
	if current := s.Note(); current != nil {
		note.ConfigIndex, note.Config = current.ConfigIndex, current.Config
	}
	first, err := s.cfg.Log.FirstIndex()
	if err != nil || applied.Index <= covered || first > covered+1 {
		return err
	}
	var e raft.Log
	switch err := s.cfg.Log.GetLog(applied.Index, &e); {
	case errors.Is(err, raft.ErrLogNotFound), err == nil && e.Term != applied.Term: // an installed state is ahead of the log
		return nil
	case err != nil:
		return err
	}
	for index := covered + 1; index <= applied.Index; index++ {
		if !s.cfg.Log.MayBeConfiguration(index) {
			continue
		}
		if err := s.cfg.Log.GetLog(index, &e); err != nil {
			return err
		}
		if e.Type == raft.LogConfiguration {
			note.ConfigIndex, note.Config = index, raft.DecodeConfiguration(e.Data)
		}
	}
	if err := s.takeLocal(note); err != nil || first == applied.Index {
		return err
	}
	return s.cfg.Log.DeleteRange(first, applied.Index-1)
}
