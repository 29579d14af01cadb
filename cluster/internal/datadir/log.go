package datadir

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/fsm"
)

// CheckLog returns ErrQuarantined with the reason if the log or the state of a replica has lost
// data. first and last are the bounds of the replica's log, note is its snapshot.
func CheckLog(first, last, applied, term uint64, note *SnapshotNote, founding bool) error {
	if note == nil {
		note = &SnapshotNote{}
	}
	switch {
	case applied < note.Index:
		return fmt.Errorf("%w: the snapshot is at entry %d, but the store has applied %d: the store lost its state", ErrQuarantined, note.Index, applied)
	case max(last, note.State) < applied:
		return fmt.Errorf("%w: the log ends at entry %d, but the store has applied %d: the log lost entries", ErrQuarantined, last, applied)
	case last < note.Index && !note.Installed:
		return fmt.Errorf("%w: the log ends at entry %d, the snapshot taken from it at %d: the log lost entries", ErrQuarantined, last, note.Index)
	case last > note.Index && first > note.Index+1:
		return fmt.Errorf("%w: the log begins at entry %d, but the snapshot ends at %d: the log lost entries", ErrQuarantined, first, note.Index)
	case last == 0 && note.Index == 0 && term > 0 && founding:
		return fmt.Errorf("%w: the log is empty, but this replica has voted in term %d: the log is lost", ErrQuarantined, term)
	}
	return nil
}

// EntryOf converts a log entry for state machines, without Raft's own data.
func EntryOf(l *raft.Log) fsm.Entry {
	e := fsm.Entry{Index: l.Index, Term: l.Term, Time: ReadStamp(l.Extensions), AfterGap: len(l.Extensions) == gapStampBytes}
	if l.Type == raft.LogCommand {
		e.Command = l.Data
	}
	return e
}

// A time stamp is the extension of a log entry:
//
//	milliseconds u64 · from codec.GapsVersion on, the byte 1 if the entry follows a gap
const (
	stampBytes    = 8
	gapStampBytes = 9
)

// Stamp returns the extension of a log entry that was proposed at the given shard time. See fsm.Entry for afterGap.
func Stamp(time uint64, afterGap bool) []byte {
	stamp := binary.BigEndian.AppendUint64(make([]byte, 0, gapStampBytes), time)
	if afterGap {
		return append(stamp, 1)
	}
	return stamp
}

// ReadStamp reads an entry's time stamp. It returns 0 if there is none.
func ReadStamp(extension []byte) uint64 {
	if len(extension) != stampBytes && len(extension) != gapStampBytes {
		return 0
	}
	return binary.BigEndian.Uint64(extension)
}
