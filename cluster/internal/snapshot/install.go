package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/transport/raftnet"
)

// Installing a snapshot from another node takes five steps. A crash after any of them leaves either
// the old state or the new one:
//
//	stage     the stream is written to a staging area and verified (fsm.Store.Stage)
//	announce  a note records what is being installed
//	restore   the machine's state is replaced (fsm.Store.Restore)
//	trim      the log forgets what the snapshot covers: below it there may be
//	          entries that were never committed
//	adopt     the note becomes the snapshot
//
// Raft learns of the snapshot only after the first step, which takes as long as the stream does,
// because it takes the other steps in its main loop, which also has to vote and to receive
// heartbeats. Instead of the stream, Raft reads a token of a few bytes, by which sink finds the
// staged state.
//
// A replica that finds an announcement when it starts continues with trim if the machine has the
// new state. Otherwise it discards the installation, and the leader sends another snapshot.

// stagedSnapshot is a snapshot in the staging area.
type stagedSnapshot struct {
	token []byte // what Raft reads instead of the stream
	state uint64 // the last entry applied to it
}

// entryID identifies a log entry: two logs that both contain it are identical up to it.
type entryID struct{ index, term uint64 }

// Holds reports whether the replica has everything up to a committed entry: in its snapshot, or in
// its log, if that has an entry with this index and term. A leader that still sends a snapshot does
// not know how far the replica is.
func (s *Store) Holds(index, term uint64) bool {
	if covered, _ := s.Covered(); index <= covered {
		return true
	}
	var e raft.Log
	err := s.cfg.Log.GetLog(index, &e)
	return err == nil && e.Term == term
}

// Receive stages a snapshot up to an entry and returns the token that represents it in Raft.
func (s *Store) Receive(index, term uint64, data io.Reader) (*raftnet.Staged, error) {
	at := entryID{index, term}
	if s.conflictsWithLog(at) {
		s.foreign.Store(&at)
		return nil, fmt.Errorf("shard %d: entry %d of the log conflicts with the snapshot: the log is truncated there first", s.cfg.Shard, at.index)
	}
	state, err := s.stageIfRoom(index, data)
	if err != nil {
		return nil, err
	}
	s.inRaft.Lock()
	in := &stagedSnapshot{token: binary.BigEndian.AppendUint64(nil, s.receipts.Add(1)), state: state}
	s.received.Store(in)
	return &raftnet.Staged{Token: in.token, Release: func() {
		defer s.inRaft.Unlock()
		if s.received.CompareAndSwap(in, nil) { // Raft has not installed it
			_ = s.cfg.State.DiscardStaged(s.cfg.Shard) // after an error, the next staging or start removes it
		}
	}}, nil
}

// stage writes a stream to the staging area and returns the last entry applied to its state.
func (s *Store) stage(minIndex uint64, data io.Reader) (state uint64, err error) {
	position, err := s.cfg.State.Stage(s.cfg.Shard, data)
	if err != nil {
		return 0, err
	}
	if position.Index < minIndex {
		err = fmt.Errorf("shard %d: the state received is at entry %d, but its snapshot at %d", s.cfg.Shard, position.Index, minIndex)
	}
	if err == nil {
		err = s.cfg.State.Flush() // so that Raft's main loop has less to flush in restore
	}
	if err != nil {
		return 0, errors.Join(err, s.cfg.State.DiscardStaged(s.cfg.Shard))
	}
	return position.Index, nil
}

// conflictsWithLog reports whether the log has a different entry at the end of a snapshot. That entry,
// and all after it, were never committed.
func (s *Store) conflictsWithLog(at entryID) bool {
	var e raft.Log
	covered, _ := s.Covered()
	return at.index > covered && s.cfg.Log.GetLog(at.index, &e) == nil && e.Term != at.term
}

// cut removes entries from the log that conflict with an offered snapshot. Raft must not be
// running: it caches its last entry, and would compare logs and vote based on that even after the
// snapshot has replaced it (hashicorp/raft#697).
func (s *Store) cut() error {
	at := s.foreign.Swap(nil)
	if at == nil || !s.conflictsWithLog(*at) {
		return nil
	}
	first, err := s.cfg.Log.FirstIndex()
	if err != nil {
		return err
	}
	if note := s.taken.Load(); note != nil && first == at.index { // nothing will be left in the log
		alone := *note
		alone.Installed = true
		if err := s.take(&alone); err != nil {
			return err
		}
	}
	return s.cfg.Log.DeleteRange(at.index, math.MaxUint64)
}

// sink receives one snapshot from Raft: a local one, to which nothing is written, or the token of a
// staged one.
type sink struct {
	s     *Store
	note  datadir.SnapshotNote
	local bool            // set by Persist
	in    *stagedSnapshot // set once Raft has written its token
}

// ID returns the snapshot's ID for Open.
func (k *sink) ID() string {
	if k.local {
		return idTaken
	}
	return idStaged
}

// Write receives the token of a staged snapshot, which belongs to Raft from then on.
func (k *sink) Write(token []byte) (n int, err error) {
	if err := k.checkCurrent(); err != nil {
		return 0, err
	}
	in := k.s.received.Load()
	if in == nil || !bytes.Equal(token, in.token) || !k.s.received.CompareAndSwap(in, nil) {
		return 0, fmt.Errorf("shard %d: the staged snapshot was discarded", k.s.cfg.Shard)
	}
	k.in = in
	return len(token), nil
}

// checkCurrent returns an error if a snapshot must not be installed because the replica has advanced
// since. Raft would go back to the snapshot, adopt its configuration, and forget a newer one in the
// log after it. Installing the current snapshot again is allowed.
func (k *sink) checkCurrent() error {
	index, _ := k.s.Covered()
	last, err := k.s.cfg.Log.LastIndex()
	if err == nil && (k.note.Index < index || k.note.Index <= last) {
		err = fmt.Errorf("shard %d: the snapshot at entry %d is outdated: there is one at %d and a log up to %d", k.s.cfg.Shard, k.note.Index, index, last)
	}
	return err
}

// Close makes a local snapshot the current one, or passes a staged one to Restore.
func (k *sink) Close() error {
	switch {
	case k.local:
		return k.s.takeLocal(&k.note)
	case k.in == nil:
		return fmt.Errorf("shard %d: a snapshot without a token", k.s.cfg.Shard)
	}
	k.note.State, k.note.Installed = k.in.state, true
	k.s.staged = &k.note
	return nil
}

// Cancel discards the snapshot.
func (k *sink) Cancel() error {
	if k.in == nil {
		return nil
	}
	return k.s.cfg.State.DiscardStaged(k.s.cfg.Shard)
}

// restore replaces the machine's state by the staged one. A machine that is ahead of the staged
// state keeps its own: both are states of the same log.
func (s *Store) restore() error {
	note := s.staged
	if note == nil {
		return fmt.Errorf("shard %d: nothing is staged to restore", s.cfg.Shard)
	}
	s.staged = nil
	s.noting.Lock()
	defer s.noting.Unlock()
	if index, _ := s.Covered(); index > note.Index {
		err := fmt.Errorf("shard %d: the snapshot at entry %d is outdated: there is one at %d", s.cfg.Shard, note.Index, index)
		return errors.Join(err, s.cfg.State.DiscardStaged(s.cfg.Shard))
	}
	err := s.install(note, s.cfg.Machine.Position().Index)
	if fsm.IsDamage(err) { // the announcement stays, because the stopped machine may have either state
		return errors.Join(err, s.cfg.State.DiscardStaged(s.cfg.Shard))
	}
	if err != nil { // Raft would continue with a machine in an unknown state
		s.cfg.Fatal(fmt.Errorf("shard %d: install a snapshot: %w", s.cfg.Shard, err))
	}
	return err
}

// install takes the steps after stage. applied is the position of the current state.
func (s *Store) install(note *datadir.SnapshotNote, applied uint64) error {
	// The machine may be ahead of this stream, without the log entries in between.
	_, state := s.Covered()
	note.State = max(note.State, state)
	if err := s.cfg.Votes.Set(datadir.KeyInstalling, note.Append(nil)); err != nil {
		return err
	}
	failpoint.Point("cluster.install.announced")
	if applied < note.State {
		if err := s.cfg.State.Restore(s.cfg.Shard); err != nil {
			return err
		}
	} else if err := errors.Join(s.cfg.State.DiscardStaged(s.cfg.Shard), s.cfg.State.Flush()); err != nil {
		return err // the machine's state must be durable before the log is trimmed
	}
	failpoint.Point("cluster.install.restored")
	return s.adopt(note)
}

// adopt trims the log and makes an installed snapshot the current one.
func (s *Store) adopt(note *datadir.SnapshotNote) error {
	if err := s.cfg.Log.DeleteRange(0, note.Index); err != nil {
		return err
	}
	failpoint.Point("cluster.install.trimmed")
	if err := s.take(note); err != nil {
		return err
	}
	return s.cfg.Votes.Set(datadir.KeyInstalling, nil)
}
