package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/host/filelock"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// StoppedStore gives access to the state machines of a stopped node. It keeps nodes out of the
// directory and changes nothing in it.
type StoppedStore struct {
	lock  *os.File
	Store *fsm.Store
}

// OpenStoppedStore locks a data directory and opens its store.
func OpenStoppedStore(dir string) (*StoppedStore, error) {
	if _, err := readIdentity(dir); err != nil {
		return nil, err
	}
	r := &StoppedStore{}
	var err error
	if r.lock, err = lockStopped(dir); err != nil {
		return nil, err
	}
	var failed error
	r.Store, err = fsm.Open(fsm.Config{Dir: filepath.Join(dir, StoreDir), ReadOnly: true, Fatal: func(err error) { failed = err }})
	if err != nil {
		return nil, errors.Join(err, failed, r.Close())
	}
	return r, nil
}

// readIdentity reads the identity of an existing data directory.
func readIdentity(dir string) (Identity, error) {
	path := filepath.Join(dir, identityFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return Identity{}, fmt.Errorf("%s is no data directory of a node: it has no %s", dir, identityFile)
	}
	var id Identity
	if err == nil {
		id, err = decodeIdentity(b)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("identity of the data directory, %s: %w", path, err)
	}
	return id, nil
}

// lockStopped keeps nodes out of a directory while it is read, without writing to it. If there is
// no lock file, no node has run there since the directory was copied.
func lockStopped(dir string) (*os.File, error) {
	lock, err := os.Open(filepath.Join(dir, lockFile))
	if errors.Is(err, os.ErrNotExist) {
		return os.Open(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := filelock.Shared(lock); err != nil {
		return nil, errors.Join(inUse(dir, err), lock.Close())
	}
	return lock, nil
}

// Close closes the directory.
func (r *StoppedStore) Close() (err error) {
	if r.Store != nil {
		err = r.Store.Close()
	}
	return errors.Join(err, r.lock.Close())
}

// Shards returns the given shard, or all shards of the cluster if only is nil.
func (r *StoppedStore) Shards(only *sharding.Shard) ([]sharding.Shard, error) {
	if only != nil {
		return []sharding.Shard{*only}, nil
	}
	catalog, err := r.Store.Catalogue()
	if err != nil {
		return nil, err
	}
	shards := []sharding.Shard{sharding.Meta}
	if m := catalog.Map(); m != nil {
		for i := range m.Groups {
			shards = append(shards, m.Groups[i].Shard)
		}
	}
	return shards, nil
}

// Position returns the position up to which a shard has applied its log.
func (r *StoppedStore) Position(shard sharding.Shard) (fsm.Position, error) {
	if held, err := r.Store.Holds(shard); err != nil || !held { // most numbers are unused, and a machine takes memory
		return fsm.Position{}, err
	}
	m, err := r.Store.Machine(shard)
	if err != nil {
		return fsm.Position{}, err
	}
	return m.Position(), nil
}

// StoppedNode is the data directory of a stopped node. Nothing in it is changed, so the disk may be
// mounted read-only.
type StoppedNode struct {
	Dir     string
	Server  string        // name and storage ID, which identify the node in Raft groups
	First   *sharding.Map // the first map of its cluster; nil if it was never a member of one
	Version int           // format version of its cluster, as far as it knew
	Store   *fsm.Store
	Epochs  [sharding.ShardLimit + 1]Epoch // by shard

	// Unsure says why it is not known which entries the node had acknowledged and to which groups
	// it belonged: its votes cannot be read. Its states and its log do not depend on the votes.
	Unsure error

	states *StoppedStore
	votes  *raftlog.Votes // nil if the votes cannot be read

	processes    processState
	processesErr error // why processes cannot be read
}

// OpenStopped opens the data directory of a stopped node.
func OpenStopped(dir string) (n *StoppedNode, err error) {
	id, err := readIdentity(dir)
	if err != nil {
		return nil, err
	}
	me := sharding.Node{ID: id.Node, Storage: id.Storage}
	n = &StoppedNode{Dir: dir, Server: string(ServerOf(me)), Version: max(id.Risen, codec.FirstVersion)}
	if !id.Founded {
		return n, nil
	}
	if n.First, err = id.Promise.FirstMap(); err != nil {
		return nil, fmt.Errorf("identity of the data directory %s: %w", dir, err)
	}
	if n.states, err = OpenStoppedStore(dir); err != nil {
		return nil, err
	}
	n.Store, n.Epochs = n.states.Store, readEpochs(dir, id.Storage)
	n.votes, n.Unsure = raftlog.ReadVotes(filepath.Join(dir, VotesFile))
	n.processes, n.processesErr = readProcesses(dir, id.Storage)
	return n, nil
}

// Close closes the directory.
func (n *StoppedNode) Close() (err error) {
	if n.votes != nil {
		err = n.votes.Close()
	}
	if n.states != nil {
		err = errors.Join(err, n.states.Close())
	}
	return err
}

// Stream returns a shard's stored state.
func (n *StoppedNode) Stream(s sharding.Shard) (*fsm.Stream, error) {
	m, err := n.Store.Machine(s)
	if err != nil {
		return nil, err
	}
	return m.Stream()
}

// StoppedReplica is what a stopped node has stored about a shard, apart from its log.
type StoppedReplica struct {
	fsm.Position // up to which the state has applied the log; zero if the node has no state

	Snapshot  fsm.Position // the end of the last snapshot; zero if none is known
	Installed bool         // the snapshot has replaced the log up to its end
	FromSplit bool         // the snapshot is the state with which the shard was split off
	Voters    []string     // the voters in the snapshot, as of entry VotersAt
	VotersAt  uint64
	Joining   bool // the replica may not vote, because it is catching up or being dropped

	CurrentTerm uint64 // the latest term that the replica knows of; 0 if it has stored none
}

// Replica returns the state and the last snapshot of a shard. If the state is unreadable, it returns
// the rest together with the error.
func (n *StoppedNode) Replica(s sharding.Shard) (r StoppedReplica, unreadable error) {
	r.Position, unreadable = n.states.Position(s)
	note, err := n.snapshot(s, r.Position)
	if err != nil {
		return r, unreadable // CheckLog returns err
	}
	if note != nil {
		r.Snapshot = fsm.Position{Index: note.Index, Term: note.Term}
		r.Installed = note.Installed
		r.FromSplit = n.fromSplit(s, note)
		r.Voters, r.VotersAt = votersOf(note.Config), note.ConfigIndex
	}
	votes := n.votes.Shard(uint32(s))
	r.CurrentTerm, _ = votes.GetUint64(CurrentTerm) // CheckLog returns the error
	status, err := ReadVotingStatus(votes)
	r.Joining = err != nil || status != VotingFull
	return r, unreadable
}

// fromSplit reports whether a snapshot is the first state of a shard that was split off another
// one. All later entries of such a shard have a higher term.
func (n *StoppedNode) fromSplit(s sharding.Shard, note *SnapshotNote) bool {
	return note != nil && note.Term == 1 && int(s) > len(n.First.Groups)
}

// snapshot returns the last snapshot of a replica, even if the node stopped while it installed the
// snapshot.
func (n *StoppedNode) snapshot(s sharding.Shard, at fsm.Position) (*SnapshotNote, error) {
	if n.Unsure != nil {
		return nil, n.Unsure
	}
	votes := n.votes.Shard(uint32(s))
	taken, err := ReadSnapshotNote(votes, KeySnapshot)
	if err != nil {
		return nil, err
	}
	installing, err := ReadSnapshotNote(votes, KeyInstalling)
	if err == nil && installing != nil && at.Index >= installing.State && (taken == nil || installing.Index >= taken.Index) {
		return installing, nil
	}
	return taken, err
}

// CheckLog returns an error if a replica lost entries that it had acknowledged. first and last are
// the bounds of its log, or 0 if the log is empty.
func (n *StoppedNode) CheckLog(s sharding.Shard, first, last uint64) error {
	at, err := n.states.Position(s)
	if err != nil {
		return err
	}
	note, err := n.snapshot(s, at)
	if err != nil {
		return err
	}
	if at.Index == 0 && n.fromSplit(s, note) {
		at.Index = note.Index // the state was not flushed yet, and the parent's log leads to it
	}
	if note != nil && note.Installed && last <= note.Index {
		first, last = 0, 0 // the snapshot replaces them
	}
	votes := n.votes.Shard(uint32(s))
	status, err := ReadVotingStatus(votes)
	if err != nil {
		return err
	}
	term, err := votes.GetUint64(CurrentTerm)
	if err != nil && !IsNotFound(err) {
		return err
	}
	cause, err := LogDamage(votes)
	if err != nil {
		return err
	}
	if cause != "" {
		return fmt.Errorf("%w: %s", ErrQuarantined, cause)
	}
	return CheckLog(first, last, at.Index, term, note, status == VotingFull)
}

// StoppedEntry is an entry of a stopped node's log.
type StoppedEntry struct {
	fsm.Entry
	Written time.Time // when its leader wrote it; zero if unknown
	Voters  []string  // the shard's new voters, if the entry changes them
	// Detached means that the entry before it in the log may have been replaced later. Committed
	// entries are never replaced.
	Detached bool
}

// ReadLog calls visit for the entries of the node's log, shard by shard, in the order of their
// indexes. Some may never have been committed. If a part of the log is damaged, ReadLog visits the
// others and then returns an error.
func (n *StoppedNode) ReadLog(visit func(s sharding.Shard, e *StoppedEntry) error) error {
	kind, err := raftlog.StoreIn(n.Dir)
	if err != nil {
		return err
	}
	return raftlog.Salvage(raftlog.Config{Dir: n.Dir, Store: kind}, func(shard uint32, l *raft.Log, detached bool) error {
		if shard > sharding.ShardLimit {
			return fmt.Errorf("an entry of shard %d, a cluster has at most %d", shard, sharding.ShardLimit)
		}
		e := StoppedEntry{Entry: EntryOf(l), Written: l.AppendedAt, Detached: detached}
		if l.Type == raft.LogConfiguration {
			config, err := DecodeConfiguration(l.Data)
			if err != nil {
				return fmt.Errorf("shard %d index %d: %w", shard, l.Index, err)
			}
			e.Voters = votersOf(config)
		}
		return visit(sharding.Shard(shard), &e)
	})
}

func votersOf(config raft.Configuration) (voters []string) {
	for _, s := range config.Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		}
	}
	return voters
}
