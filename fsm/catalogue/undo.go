package catalogue

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
)

// An undo record has a bucket or a user as it was before an entry. A backup process derives the
// catalogue's recent states from the current one and these records, which wire.DecodeUndo reads:
//
//	index u64 · previous revision u64 · is a user u8 · name string · existed u8 · if it existed:
//	bucket  id u64 · ordered u8 · quota u64
//	user    digest string · grants

// Revision returns a number that grows with each new or renamed bucket and each change of users.
func (s *State) Revision() uint64 { return s.LastBucket + s.Users.Version }

// TakeUndo returns the undo records of the commands that were applied since the last call.
func (s *State) TakeUndo() [][]byte {
	records := s.undo
	s.undo = nil
	return records
}

func (s *State) undoHead(isUser bool, name string, existed bool) []byte {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.index), s.Revision())
	return codec.AppendBool(codec.AppendString(codec.AppendBool(b, isUser), name), existed)
}

// noteBucket records a bucket that is about to change. id is 0 if it does not exist yet.
func (s *State) noteBucket(from pebble.Reader, name string, id uint64) error {
	record := s.undoHead(false, name, id != 0)
	if id != 0 {
		order, err := BucketOrder(from, id)
		if err != nil {
			return err
		}
		row, err := pebblerow.Get(from, quotaKey(id))
		if err != nil {
			return err
		}
		var quota [8]byte
		copy(quota[:], row)
		record = append(codec.AppendBool(binary.BigEndian.AppendUint64(record, id), order.Ordered), quota[:]...)
	}
	s.undo = append(s.undo, record)
	return nil
}

// noteUser records a user that is about to change.
func (s *State) noteUser(name string) {
	account := s.Users.Account(name)
	record := s.undoHead(true, name, account != nil)
	if account != nil {
		record = account.append(record)
	}
	s.undo = append(s.undo, record)
}
