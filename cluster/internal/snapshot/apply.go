package snapshot

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
)

// applier adapts a state machine to Raft. It implements raft.BatchingFSM, not only raft.FSM,
// because then Raft also passes on configuration entries, and the machine's position follows the
// commit index.
type applier struct {
	s       *Store
	applied func() // called after each batch and restore
}

// FSM returns the state machine for Raft. It calls applied after each batch of entries and each snapshot.
func (s *Store) FSM(applied func()) raft.BatchingFSM {
	return applier{s, applied}
}

// BesideRaft calls step while Raft changes nothing in the machine. step may use its argument to apply committed entries
// that Raft has not passed on yet. The machine skips them later.
func (s *Store) BesideRaft(step func(apply func([]fsm.Entry) []fsm.Result) error) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	return step(s.cfg.Owner.Apply)
}

// Apply is never called, since Raft prefers ApplyBatch.
func (a applier) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries and returns one result for each.
func (a applier) ApplyBatch(logs []*raft.Log) []any {
	entries := make([]fsm.Entry, len(logs))
	for i, l := range logs {
		entries[i] = datadir.EntryOf(l)
	}
	a.s.applying.Lock()
	results := a.s.cfg.Owner.Apply(entries)
	a.s.applying.Unlock()
	responses := make([]any, len(results))
	for i := range results {
		responses[i] = results[i]
	}
	a.applied()
	return responses
}

// Snapshot returns a snapshot of the current state, which only needs a flush.
func (a applier) Snapshot() (raft.FSMSnapshot, error) {
	return flushedState{a.s.cfg.State, a.s.cfg.Shard}, a.s.cfg.Owner.Held()
}

// Restore replaces the state by the staged one. An error is fatal to the node, since Raft would
// continue with a machine in an unknown state.
func (a applier) Restore(staged io.ReadCloser) error {
	a.s.applying.Lock()
	err := a.s.restore()
	a.s.applying.Unlock()
	a.applied()
	return errors.Join(err, staged.Close())
}
