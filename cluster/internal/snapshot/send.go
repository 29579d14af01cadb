package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/transport/raftnet"
)

// Raft opens the snapshot anew for each attempt to send it. After an attempt has failed, its stream stays open
// here, and the next attempt continues after what the follower has staged (fsm/staging_resume.go).

// keptAfter is how much of a stream must have been sent for it to be kept. An open stream keeps old tables
// from being deleted.
const keptAfter = 1 << 20

// repairRetryTime is how soon a running repair usually asks for the rest of a copy, unless it has another source.
const repairRetryTime = 15 * time.Second

// interrupted is a stream that waits for the next attempt.
type interrupted struct {
	stream *fsm.Stream
	index  uint64                // the last entry in the stream's state
	note   *datadir.SnapshotNote // what the stream is offered as
	expiry *time.Timer
	isCopy bool // the receiver's repair begins each attempt, not Raft
	// reachableSince is since when the receiver has answered every check, or zero. Store.mu guards it.
	reachableSince time.Time
}

// transfer is one attempt to send the state. It opens the stream only in Begin, since Raft calls Open
// before it knows whether the follower is reachable.
type transfer struct {
	s        *Store
	opened   *raft.SnapshotMeta // what Open has returned to Raft; nil for a copy
	minIndex uint64             // the state must include this entry
	target   raft.ServerID
	stream   *fsm.Stream
	note     *datadir.SnapshotNote // what the stream is offered as
	err      error                 // why the attempt cannot begin
	sent     int                   // bytes, or keptAfter and more for a resumed stream
	final    bool                  // no later attempt can use the stream
}

var _ raftnet.Source = (*transfer)(nil)

// LogContinues reports whether the log leads from an entry to the snapshot, and returns that entry's term.
func (t *transfer) LogContinues(index uint64) (term uint64, ok bool) {
	var e raft.Log
	log := t.s.Log()
	if covered, _ := t.s.Covered(); index < covered && log.GetLog(index+1, &e) != nil {
		return 0, false
	}
	if index == 0 || log.GetLog(index, &e) != nil {
		return 0, false
	}
	return e.Term, true
}

// SendTo prepares to continue the last attempt, if there is one. That also keeps it from expiring on both
// sides while other transfers have all slots.
func (t *transfer) SendTo(target raft.ServerAddress) {
	t.target = raft.ServerID(target)
	t.err = t.resume()
}

// Begin opens a stream, unless the last one continues, and returns the snapshot that it represents.
func (t *transfer) Begin() (*raft.SnapshotMeta, error) {
	if t.stream == nil && t.err == nil {
		t.err = t.open()
	}
	if t.err != nil {
		return nil, t.err
	}
	return meta(t.note, idTaken), nil
}

// Answered tells Raft how far the follower is, and records whether it needs more of the stream. One without room refuses
// each attempt and keeps nothing. Its stream would always be open, and this node could not free deleted rows.
func (t *transfer) Answered(target raft.ServerAddress, index uint64) {
	if index == 0 {
		staged, err := t.s.cfg.Owner.Staged(t.target)
		t.final = err == nil && staged.Position != t.stream.Position()
		return
	}
	t.final = true
	if t.opened != nil {
		t.opened.Index = index
	}
	t.s.endInterrupted(raft.ServerID(target), nil)
}

func (t *transfer) Read(p []byte) (n int, err error) {
	n, err = t.stream.Read(p)
	t.sent += n
	return n, err
}

// open opens a stream of the current state. Raft's follower gets it as a snapshot at the state's own
// position, so that it needs no earlier entries, which the next leader may lack.
func (t *transfer) open() (err error) {
	current := t.s.Note()
	if t.stream, err = t.s.cfg.Machine.Stream(); err != nil {
		return err
	}
	t.s.streams.Add(1)
	at := t.stream.Position()
	if want := max(t.minIndex, t.note.Index); at.Index < want {
		return fmt.Errorf("shard %d: the state is at entry %d, want at least %d", t.s.cfg.Shard, at.Index, want)
	}
	if t.opened == nil {
		return nil
	}
	note, err := t.s.noteAt(at)
	if t.s.Note() != current { // note may have a later configuration
		return fmt.Errorf("shard %d: another snapshot was taken meanwhile", t.s.cfg.Shard)
	}
	t.note = cmp.Or(note, current)
	return err
}

// resume continues the last attempt, if the follower has a part of it and can use the rest.
func (t *transfer) resume() error {
	if !t.s.hasInterrupted(t.target) {
		return nil
	}
	staged, err := t.s.cfg.Owner.Staged(t.target)
	if err != nil {
		return fmt.Errorf("shard %d: ask how much of the snapshot has arrived: %w", t.s.cfg.Shard, err)
	}
	kept := t.s.takeInterrupted(t.target, nil)
	if kept == nil {
		return nil
	}
	if !t.useful(kept) || kept.stream.Resume(staged) != nil {
		return t.s.closeStream(kept.stream)
	}
	t.stream, t.note = kept.stream, kept.note
	t.sent = keptAfter
	return nil
}

// useful reports whether the follower could continue from an interrupted stream.
func (t *transfer) useful(kept *interrupted) bool {
	if t.opened == nil {
		return kept.index >= t.minIndex
	}
	_, ok := t.LogContinues(kept.note.Index)
	return ok
}

// Close ends the attempt.
func (t *transfer) Close() error {
	stream := t.stream
	t.stream = nil
	if stream == nil {
		return nil
	}
	if t.final || t.target == "" || t.sent < keptAfter {
		return t.s.closeStream(stream)
	}
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	if t.s.interrupted[t.target] != nil { // attempts of two terms have overlapped
		return t.s.closeStream(stream)
	}
	t.s.interrupted[t.target] = &interrupted{
		stream: stream,
		index:  stream.Position().Index,
		note:   t.note,
		isCopy: t.opened == nil,
		expiry: time.AfterFunc(fsm.KeepInterrupted, func() { t.s.endInterrupted(t.target, stream) }),
	}
	return nil
}

func (s *Store) hasInterrupted(target raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.interrupted[target] != nil
}

// takeInterrupted removes and returns the stream that waits for a follower. It returns nil if there is none, or if
// only is set and is another stream.
func (s *Store) takeInterrupted(target raft.ServerID, only *fsm.Stream) *interrupted {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.interrupted[target]
	if kept == nil || only != nil && kept.stream != only {
		return nil
	}
	kept.expiry.Stop()
	delete(s.interrupted, target)
	return kept
}

// endInterrupted closes the stream that takeInterrupted returns, if any.
func (s *Store) endInterrupted(target raft.ServerID, only *fsm.Stream) {
	if kept := s.takeInterrupted(target, only); kept != nil {
		_ = s.closeStream(kept.stream) // nobody needs its rows any more
	}
}

// ReleaseInterrupted ends each interrupted transfer unless needs reports that its target still needs
// the state at that index. needs also reports whether the target has answered, and may block.
func (s *Store) ReleaseInterrupted(needs func(target raft.ServerID, index uint64) (needed, answered bool)) {
	s.mu.Lock()
	waiting := maps.Clone(s.interrupted)
	s.mu.Unlock()
	for target, kept := range waiting {
		if needed, answered := needs(target, kept.index); needed {
			s.noteCheck(kept, answered)
		} else {
			s.endInterrupted(target, kept.stream)
		}
	}
}

func (s *Store) noteCheck(kept *interrupted, answered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !answered {
		kept.reachableSince = time.Time{}
	} else if kept.reachableSince.IsZero() {
		kept.reachableSince = time.Now()
	}
}

// CloseInterrupted ends all interrupted transfers. They start over if Raft tries again.
func (s *Store) CloseInterrupted() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for target, kept := range s.interrupted {
		kept.expiry.Stop()
		delete(s.interrupted, target)
		err = errors.Join(err, s.closeStream(kept.stream))
	}
	return err
}

// Sending reports whether a transfer of the state is in progress, or waits to be continued.
func (s *Store) Sending() bool { return s.streams.Load() > 0 }

// HasReceiver is like Sending, but ignores interrupted copies whose receivers could have asked for the rest,
// and have not. Their streams stay open until they expire, since a repair may only be pausing.
func (s *Store) HasReceiver() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	streams := s.streams.Load()
	for _, kept := range s.interrupted {
		if kept.isCopy && !kept.reachableSince.IsZero() && time.Since(kept.reachableSince) > repairRetryTime {
			streams--
		}
	}
	return streams > 0
}

func (s *Store) closeStream(stream *fsm.Stream) error {
	s.streams.Add(-1)
	return stream.Close()
}
