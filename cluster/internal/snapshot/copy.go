package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/raftlog"
)

// A copy is a snapshot that replaces a damaged state. Raft knows nothing of it: any replica can send
// one, it may end before the receiver's log does, and it is installed while Raft is stopped.

// stagedCopy is a copy in the staging area.
type stagedCopy struct {
	note     datadir.SnapshotNote // the sender's snapshot; its index is 0 if the sender has none
	term     uint64               // the sender's current term
	verified bool                 // whether it has been read back
}

// MinState returns the entry that a copy must include for this replica's log to continue it.
func (s *Store) MinState() uint64 {
	index, state := s.Covered()
	return max(index, state, s.cfg.Machine.Required(), 1)
}

// OpenCopy returns the current snapshot, and a state that includes it and minIndex. Reads fail once ctx ends.
func (s *Store) OpenCopy(ctx context.Context, minIndex uint64) (*raft.SnapshotMeta, io.ReadCloser) {
	note := cmp.Or(s.Note(), new(datadir.SnapshotNote))
	return meta(note, idTaken), copyTransfer{&transfer{s: s, minIndex: minIndex, note: note}, ctx.Err}
}

// copyTransfer is a transfer that ends with the request for it.
type copyTransfer struct {
	*transfer
	ended func() error
}

func (t copyTransfer) Read(p []byte) (int, error) {
	if err := t.ended(); err != nil {
		return 0, err
	}
	return t.transfer.Read(p)
}

// KeepCopy stages a copy. If one is staged already, that one stays: a sender that was given up may
// arrive late, even during InstallCopy.
func (s *Store) KeepCopy(req *raft.InstallSnapshotRequest, data io.Reader) error {
	if s.copy.Load() != nil {
		return nil
	}
	config, err := datadir.DecodeConfiguration(req.Configuration)
	if err != nil {
		return err
	}
	state, err := s.stageIfRoom(max(req.LastLogIndex, s.MinState()), data)
	if err != nil {
		return err
	}
	s.copy.Store(&stagedCopy{term: req.Term, note: datadir.SnapshotNote{
		Index: req.LastLogIndex, Term: req.LastLogTerm, State: state, ConfigIndex: req.ConfigurationIndex, Config: config,
	}})
	return nil
}

// VerifyCopy reads the staged copy from the disk, and discards it if that fails.
func (s *Store) VerifyCopy(ctx context.Context) error {
	staged := s.copy.Load()
	if staged == nil {
		return fmt.Errorf("shard %d: the copy was discarded", s.cfg.Shard)
	}
	if err := s.cfg.State.VerifyStaged(ctx, s.cfg.Shard); err != nil {
		defer s.copy.Store(nil)
		return errors.Join(err, s.cfg.State.DiscardStaged(s.cfg.Shard))
	}
	verified := *staged
	verified.verified = true
	s.copy.CompareAndSwap(staged, &verified)
	return nil
}

// HasCopy reports whether a verified copy is staged.
func (s *Store) HasCopy() bool {
	staged := s.copy.Load()
	return staged != nil && staged.verified
}

// InstallCopy makes the verified copy, if there is one, the shard's state. The log keeps all entries
// after the copy's snapshot. Raft must not be running, and the Store must not be used afterwards.
func (s *Store) InstallCopy() error {
	staged := s.copy.Load()
	if staged == nil || !staged.verified {
		return nil
	}
	note := *cmp.Or(s.Note(), new(datadir.SnapshotNote))
	// A lost entry could hide that the log after it conflicts with the snapshot.
	lost := errors.Is(s.cfg.Log.GetLog(staged.note.Index, new(raft.Log)), raftlog.ErrLost)
	if staged.note.Index > note.Index && !lost {
		note = staged.note
		s.foreign.Store(&entryID{note.Index, note.Term})
		if err := s.raiseTerm(staged.term); err != nil {
			return err
		}
		if err := s.cut(); err != nil {
			return err
		}
	}
	note.State, note.Installed = staged.note.State, true
	return s.install(&note, 0)
}

// raiseTerm does what Raft does before it installs a snapshot. A leader of an earlier term may lack
// the snapshot's entries, and must not append its own to them.
func (s *Store) raiseTerm(term uint64) error {
	current, err := s.cfg.Votes.GetUint64(datadir.CurrentTerm)
	if err != nil && !datadir.IsNotFound(err) {
		return err
	}
	return s.cfg.Votes.SetUint64(datadir.CurrentTerm, max(current, term))
}
