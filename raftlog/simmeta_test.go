package raftlog

import (
	"slices"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/hashicorp/raft-wal/types"
)

// simMeta is the metadata of raft-wal on a simDisk.
type simMeta struct{ disk *simDisk }

func (m simMeta) Load(string) (types.PersistentState, error) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.disk.crashed {
		return types.PersistentState{}, errCrashed
	}
	return copyState(m.disk.meta), nil
}

func (m simMeta) CommitState(s types.PersistentState) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	made, err := m.disk.step("metadata")
	if made {
		m.disk.meta = copyState(s)
	}
	if err == nil {
		m.disk.synced = m.disk.meta
	}
	return err
}

func copyState(s types.PersistentState) types.PersistentState {
	s.Segments = slices.Clone(s.Segments)
	return s
}

func (simMeta) GetStable([]byte) ([]byte, error) { panic("not used") }
func (simMeta) SetStable(_, _ []byte) error      { panic("not used") }
func (simMeta) Close() error                     { return nil }

// simStable is the file of the votes on a simDisk.
type simStable struct{ disk *simDisk }

func (s simStable) Set(values []stableValue) error {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	made, err := s.disk.step("vote")
	if made {
		for _, v := range values {
			s.disk.votes[string(v.key)] = slices.Clone(v.value)
		}
	}
	return err
}

func (s simStable) Get(key []byte) ([]byte, error) {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	value, ok := s.disk.votes[string(key)]
	switch {
	case s.disk.crashed:
		return nil, errCrashed
	case !ok:
		return nil, raftboltdb.ErrKeyNotFound
	}
	return slices.Clone(value), nil
}

func (simStable) Close() error { return nil }
