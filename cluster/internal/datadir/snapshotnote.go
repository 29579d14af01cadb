package datadir

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/raftlog"
)

// Keys of the notes, which are stored with the votes.
var (
	KeySnapshot   = []byte("Snapshot")
	KeyInstalling = []byte("Installing")
)

// SnapshotNote is the stored record of a snapshot:
//
//	version u8 · index u64 · term u64 · state u64 · installed u8 · configuration index u64 · configuration bytes
type SnapshotNote struct {
	Index, Term uint64
	State       uint64 // the machine had applied at least this entry; a streamed state may be newer than Index
	Installed   bool   // from another node: the log up to Index was dropped; a local one leaves an entry there
	ConfigIndex uint64
	Config      raft.Configuration
}

// Append encodes a note.
func (s *SnapshotNote) Append(dst []byte) []byte {
	dst = append(dst, wireVersion)
	dst = binary.BigEndian.AppendUint64(dst, s.Index)
	dst = binary.BigEndian.AppendUint64(dst, s.Term)
	dst = binary.BigEndian.AppendUint64(dst, s.State)
	dst = codec.AppendBool(dst, s.Installed)
	dst = binary.BigEndian.AppendUint64(dst, s.ConfigIndex)
	return codec.AppendBytes(dst, raft.EncodeConfiguration(s.Config))
}

// decodeSnapshotNote decodes a note whose checksum package raftlog has verified.
func decodeSnapshotNote(b []byte) (*SnapshotNote, error) {
	d := versioned(b)
	note := &SnapshotNote{Index: d.U64(), Term: d.U64(), State: d.U64(), Installed: d.Bool(), ConfigIndex: d.U64()}
	config := d.Bytes()
	err := d.Finish()
	if err == nil {
		note.Config, err = DecodeConfiguration(config)
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot note: %w", err)
	}
	return note, nil
}

// DecodeConfiguration decodes the servers of a group. It returns an error where Raft's own function
// panics.
func DecodeConfiguration(b []byte) (config raft.Configuration, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("configuration: %v", p)
		}
	}()
	return raft.DecodeConfiguration(b), nil
}

// ReadSnapshotNote returns the note stored under a key, or nil if there is none.
func ReadSnapshotNote(votes *raftlog.ShardVotes, key []byte) (*SnapshotNote, error) {
	b, err := votes.Get(key)
	if IsNotFound(err) || err == nil && len(b) == 0 {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return decodeSnapshotNote(b)
}
