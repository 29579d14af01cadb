package raftlog

import (
	"encoding/binary"
	"fmt"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// keyPreset has values for keys that were never set: pairs of a key and its value, each of them after
// its length as a u32.
const keyPreset = "Preset"

// Preset stores a current term, a vote in that term and one more value with a single write. It is for a
// replica that has stored nothing yet: a value that is set, before or later, takes precedence.
func (s *ShardVotes) Preset(term uint64, candidate, key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var record []byte
	for _, field := range [][]byte{
		[]byte(keyCurrentTerm), binary.BigEndian.AppendUint64(nil, term),
		[]byte(keyVote), votePayload(term, candidate),
		key, value,
	} {
		record = append(binary.BigEndian.AppendUint32(record, uint32(len(field))), field...)
	}
	return s.votes.set(s.key(keyPreset), record)
}

// preset returns the preset value of a key, or raftboltdb.ErrKeyNotFound.
func (s *ShardVotes) preset(name string) ([]byte, error) {
	record, err := s.votes.get(s.key(keyPreset))
	if err != nil {
		return nil, err
	}
	for len(record) > 0 {
		var pair [2][]byte
		for i := range pair {
			if len(record) < 4 || uint64(binary.BigEndian.Uint32(record)) > uint64(len(record)-4) {
				return nil, fmt.Errorf("raftlog: votes of shard %d: the preset values are cut short", s.shard)
			}
			end := 4 + int(binary.BigEndian.Uint32(record))
			pair[i], record = record[4:end:end], record[end:]
		}
		if string(pair[0]) == name {
			return pair[1], nil
		}
	}
	return nil, raftboltdb.ErrKeyNotFound
}
