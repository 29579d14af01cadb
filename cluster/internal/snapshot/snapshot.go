package snapshot

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// meta converts a note for Raft. The size is unknown until the state is streamed.
func meta(s *datadir.SnapshotNote, id string) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: id, Index: s.Index, Term: s.Term,
		Configuration: s.Config, ConfigurationIndex: s.ConfigIndex,
	}
}

// The IDs that Raft passes to Open.
const (
	idTaken  = "taken"  // the current snapshot
	idStaged = "staged" // the one being installed
)

// BirthTerm is the term of the first snapshot of a shard that a split has created.
const BirthTerm = 1

// Config is what a replica's snapshots need from it.
type Config struct {
	Shard   sharding.Shard
	Born    uint64 // the index of the split that created the shard, or 0
	Machine fsm.Machine
	State   *fsm.Store // contains the machine's state
	Log     *raftlog.Shard
	Votes   *raftlog.ShardVotes // the notes are stored with them
	Fatal   func(error)         // stops the node
	Owner   owner
	Disk    disk // may be nil
}

type disk interface {
	Free() int64
}

// owner is the replica whose snapshots a Store takes and installs.
type owner interface {
	// Held returns why no snapshot may be taken now, or nil.
	Held() error
	// Staged asks a server how much of a stream it has staged.
	Staged(raft.ServerID) (fsm.Checkpoint, error)
	// Apply applies entries to Config.Machine, and decides for each split whether this node gets the child.
	Apply([]fsm.Entry) []fsm.Result
}

// Store is the raft.SnapshotStore of one replica.
type Store struct {
	cfg Config

	taken    atomic.Pointer[datadir.SnapshotNote] // the newest snapshot; nil if there is none
	received atomic.Pointer[stagedSnapshot]       // a staged snapshot that Raft has not taken yet
	staged   *datadir.SnapshotNote                // only for Raft's main goroutine and, while that waits, its FSM's
	receipts atomic.Uint64                        // numbers the received snapshots
	foreign  atomic.Pointer[entryID]              // a snapshot that conflicts with the log; see cut
	copy     atomic.Pointer[stagedCopy]           // see copy.go; nil if there is none
	backoff  atomic.Pointer[backoff]              // the last snapshot that did not fit; nil if there is none

	// inRaft is held while Raft takes or installs a snapshot. Raft does these in two goroutines,
	// and its record of the last snapshot could go back.
	inRaft wait.Mutex
	// applying is held while entries or a snapshot change the machine.
	applying wait.Mutex
	// noting is held while a note is written, together with the changes that belong to it.
	noting wait.Mutex

	streams atomic.Int64 // number of open streams of the state, including interrupted ones

	mu          sync.Mutex // guards interrupted
	interrupted map[raft.ServerID]*interrupted
}

// New returns a replica's snapshots. Recover must be called before Raft uses them.
func New(cfg Config) *Store {
	return &Store{cfg: cfg, interrupted: make(map[raft.ServerID]*interrupted)}
}

// Recover prepares the snapshot and the log for a start of Raft, which must not be running. It
// finishes or discards an installation that a crash interrupted, and removes entries from the log
// that conflict with an offered snapshot.
func (s *Store) Recover() error { return errors.Join(s.load(), s.cut()) }

// load reads the note, and finishes or discards an installation that a crash interrupted.
func (s *Store) load() error {
	taken, err := datadir.ReadSnapshotNote(s.cfg.Votes, datadir.KeySnapshot)
	if err != nil {
		return err
	}
	s.taken.Store(taken)
	s.copy.Store(nil)
	installing, err := datadir.ReadSnapshotNote(s.cfg.Votes, datadir.KeyInstalling)
	if err != nil || installing == nil {
		return errors.Join(err, s.cfg.State.DiscardStaged(s.cfg.Shard))
	}
	if err := s.resolve(installing); err != nil {
		return err
	}
	return s.cfg.State.DiscardStaged(s.cfg.Shard)
}

// resolve finishes or discards an interrupted installation. A damaged machine cannot tell which
// state it has, so the decision waits for its repair, unless the log needs the new snapshot.
func (s *Store) resolve(installing *datadir.SnapshotNote) error {
	first, err := s.cfg.Log.FirstIndex()
	if err != nil {
		return err
	}
	index, _ := s.Covered()
	current := installing.Index >= index // the same snapshot may come again with a newer state: see sink.checkCurrent
	switch {
	case current && s.cfg.Machine.Position().Index >= installing.State:
		return s.adopt(installing)
	case !current || s.cfg.Machine.Damage() == nil:
		return s.cfg.Votes.Set(datadir.KeyInstalling, nil)
	case first == 0 || first > installing.Index:
		return s.adopt(installing)
	}
	return nil
}

// Forget removes the notes of a replica that is dropped from this node.
func Forget(votes *raftlog.ShardVotes) error {
	return errors.Join(votes.Set(datadir.KeyInstalling, nil), votes.Set(datadir.KeySnapshot, nil))
}

// Note returns the current snapshot, or nil if there is none.
func (s *Store) Note() *datadir.SnapshotNote { return s.taken.Load() }

// Conflicts reports whether an offered snapshot conflicts with the log: Recover must remove the
// conflicting entries.
func (s *Store) Conflicts() bool { return s.foreign.Load() != nil }

// Covered returns the snapshot's last index, and the last index that was applied to its state. Both
// are 0 without a snapshot.
func (s *Store) Covered() (index, state uint64) {
	if note := s.taken.Load(); note != nil {
		return note.Index, note.State
	}
	return 0, 0
}

// Last returns the snapshot's last entry.
func (s *Store) Last() (index, term uint64) {
	if note := s.taken.Load(); note != nil {
		return note.Index, note.Term
	}
	return 0, 0
}

// Create begins a snapshot: a local one, to which nothing is written, or one that is being
// installed.
func (s *Store) Create(_ raft.SnapshotVersion, index, term uint64, config raft.Configuration, configIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &sink{s: s, note: datadir.SnapshotNote{Index: index, Term: term, ConfigIndex: configIndex, Config: config}}, nil
}

// List returns the current snapshot, but not one that is being installed.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	if note := s.taken.Load(); note != nil {
		return []*raft.SnapshotMeta{meta(note, idTaken)}, nil
	}
	return nil, nil
}

// Open returns the state of the machine as a stream. For the snapshot being installed, the stream
// is empty: Restore finds the state in the staging area.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id == idStaged {
		return meta(s.staged, idStaged), io.NopCloser(strings.NewReader("")), nil
	}
	note := s.taken.Load()
	if id != idTaken || note == nil {
		return nil, nil, fmt.Errorf("shard %d: no snapshot %q", s.cfg.Shard, id)
	}
	opened := meta(note, idTaken)
	return opened, &transfer{s: s, opened: opened, note: note}, nil
}

// takeLocal makes a snapshot of this node the current one.
func (s *Store) takeLocal(note *datadir.SnapshotNote) error {
	s.noting.Lock()
	defer s.noting.Unlock()
	if newest := s.taken.Load(); newest != nil {
		switch {
		case newest.Index > note.Index:
			return fmt.Errorf("shard %d: the snapshot at entry %d is outdated: one at %d was installed meanwhile", s.cfg.Shard, note.Index, newest.Index)
		case newest.Index == note.Index:
			return nil
		}
		note.State = newest.State
	}
	note.State = max(note.State, note.Index)
	failpoint.Point("cluster.snapshot.flushed")
	return s.take(note)
}

// take stores a note and makes it the current snapshot. The caller holds noting, or is the only
// user of s.
func (s *Store) take(note *datadir.SnapshotNote) error {
	if err := s.cfg.Votes.Set(datadir.KeySnapshot, note.Append(nil)); err != nil {
		return err
	}
	failpoint.Point("cluster.snapshot.noted")
	s.taken.Store(note)
	return nil
}

// flushedState is a raft.FSMSnapshot of everything applied so far. Persisting it only takes a flush.
type flushedState struct {
	store *fsm.Store
	shard sharding.Shard
}

// Persist flushes the shard. Nothing is written to the sink.
func (f flushedState) Persist(s raft.SnapshotSink) error {
	s.(*sink).local = true // Raft passes the sink from Create
	return f.store.FlushShard(f.shard)
}

// Release has nothing to release.
func (flushedState) Release() {}

// Log is a replica's log for Raft, including its kept entries. It always has an entry at the index of
// the snapshot, with its term. Otherwise a log that begins after the snapshot would reject entries
// sent again from there, and receive the same snapshot forever. It also has one at the shard's birth,
// where a member that was away during the split begins.
type Log struct {
	*raftlog.Shard
	snapshots *Store
}

// Log returns the log for Raft.
func (s *Store) Log() Log { return Log{s.cfg.Log, s} }

// GetLog returns the entry at an index.
func (l Log) GetLog(index uint64, e *raft.Log) error {
	err := l.GetLogOrKept(index, e)
	note := l.snapshots.taken.Load()
	switch {
	case note == nil || !errors.Is(err, raft.ErrLogNotFound):
		return err
	case index == note.Index:
		*e = raft.Log{Index: index, Term: note.Term, Type: raft.LogNoop}
	case index == l.snapshots.cfg.Born && index > 0:
		*e = raft.Log{Index: index, Term: BirthTerm, Type: raft.LogNoop}
	default:
		return err
	}
	return nil
}
