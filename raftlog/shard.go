package raftlog

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/internal/wait"
)

// ErrDropped is returned by a Shard after Drop.
var ErrDropped = errors.New("raftlog: the replica was dropped")

// Shard is the log of one replica, from its arrival on this node until it leaves. It is a
// raft.LogStore, but not a raft.MonotonicLogStore, because it may have gaps.
type Shard struct {
	log     *Log
	replica replica

	// write serialises changes, from checking the bounds to reaching the disk:
	// raft appends on one goroutine and trims, after a snapshot, on another.
	write wait.Mutex

	mu        sync.RWMutex // guards what follows
	positions positions
	latest    uint64 // the last record with a frame of this generation, 0 = none
	dropped   bool
	// configurations has the indexes at which a configuration was stored. It may have been replaced since.
	configurations map[uint64]bool
	// lost has the lost entries by index. They may have been deleted or replaced since.
	lost map[uint64]lostEntry
}

var _ raft.LogStore = (*Shard)(nil)

// FirstIndex returns the first index, or 0 if the log is empty.
func (s *Shard) FirstIndex() (uint64, error) {
	first, _, err := s.bounds()
	return first, err
}

// LastIndex returns the last durable index, or 0 if the log is empty.
func (s *Shard) LastIndex() (uint64, error) {
	_, last, err := s.bounds()
	return last, err
}

func (s *Shard) bounds() (first, last uint64, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.dropped {
		return 0, 0, ErrDropped
	}
	first, last = s.positions.bounds()
	return first, last, nil
}

// FirstWithin returns the lowest index from which the entries before end fit into so many bytes of
// the journal. It is at least the first index and at most one more than the last, or 0 in an empty log.
func (s *Shard) FirstWithin(end uint64, bytes int64) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.positions.firstWithin(end, bytes)
}

// MayBeConfiguration reports, without reading the journal, whether the entry at index may be a configuration.
func (s *Shard) MayBeConfiguration(index uint64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.configurations[index]
}

// noteType records the type of an entry for MayBeConfiguration.
func (s *Shard) noteType(index uint64, t raft.LogType) {
	if t != raft.LogConfiguration {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.configurations == nil {
		s.configurations = make(map[uint64]bool)
	}
	s.configurations[index] = true
}

// where returns the position of index. If there is none, it returns raft.ErrLogNotFound, not
// wrapped.
func (s *Shard) where(index uint64) (position, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.dropped {
		return position{}, ErrDropped
	}
	at := s.positions.find(index)
	if at == nil {
		return position{}, raft.ErrLogNotFound
	}
	return *at, nil
}

func (s *Shard) latestRecord() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.latest
}

// GetLog reads the entry at index into e. The bytes of the entry are shared and must not be
// modified. If the entry does not exist, GetLog returns raft.ErrLogNotFound, not wrapped, because
// raft compares with ==.
//
// For a damaged entry it returns ErrLost, and a failure of the disk stops the log (see failStop).
// Neither may be left to raft, which would panic or silently retry forever.
func (s *Shard) GetLog(index uint64, e *raft.Log) error {
	for {
		where, err := s.where(index)
		if err != nil {
			return err
		}
		readErr := s.readEntry(index, where, e)
		if readErr == nil {
			return nil
		}
		if err := s.readFailed(index, where, readErr); err != nil {
			return err
		}
	}
}

// readEntry reads the entry of index, which is at where.
func (s *Shard) readEntry(index uint64, where position, e *raft.Log) error {
	var damage error
	record, cached := s.log.cache.get(where.record)
	if !cached {
		if s.readFrame(index, where, e) {
			return nil
		}
		record, damage = s.log.load(where.record)
	}
	f, err := s.frameAt(index, where, record, damage)
	if err == nil {
		*e = f.entry()
	}
	return err
}

// frameAt returns the frame of an entry in a record. damage is nil if the whole record is verified.
func (s *Shard) frameAt(index uint64, where position, record []byte, damage error) (frame, error) {
	b := record[min(int(where.offset), len(record)):]
	if damage != nil && checkFrame(b) != nil {
		return frame{}, damage
	}
	f, err := parseFrame(b)
	switch {
	case err != nil:
		return frame{}, fmt.Errorf("record %d offset %d: %w", where.record, where.offset, err)
	case !f.isEntry() || f.replica != s.replica || f.index != index:
		return frame{}, fmt.Errorf("record %d offset %d: got kind %d of %+v index %d, want an entry of %+v index %d",
			where.record, where.offset, f.kind, f.replica, f.index, s.replica, index)
	case f.kind == kindLost:
		return frame{}, errTombstone
	}
	return f, nil
}

// StoreLog appends one entry.
func (s *Shard) StoreLog(e *raft.Log) error {
	return s.StoreLogs([]*raft.Log{e})
}

// StoreLogs appends consecutive entries and returns once they are durable. It
// copies them. If it fails, some of them, from the first on, may be durable, and the log may still read them.
func (s *Shard) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return s.log.fail.failure()
	}
	for i, e := range entries {
		if want := entries[0].Index + uint64(i); e.Index != want || e.Index == 0 {
			return fmt.Errorf("raftlog: append to shard %d: got index %d at place %d of %d, want %d, and not 0",
				s.replica.shard, e.Index, i, len(entries), want)
		}
		if n := len(e.Data) + len(e.Extensions); n > maxEntryBytes {
			return fmt.Errorf("raftlog: append to shard %d: entry %d has %d bytes, want at most %d",
				s.replica.shard, e.Index, n, maxEntryBytes)
		}
		s.noteType(e.Index, e.Type)
	}
	s.write.Lock()
	defer s.write.Unlock()
	first, last, err := s.bounds()
	if err != nil {
		return err
	}
	if entries[0].Index < first {
		return fmt.Errorf("raftlog: append to shard %d: got index %d, want %d (the first index) or more",
			s.replica.shard, entries[0].Index, first)
	}
	return s.log.submit(func() (b *pendingRecord) {
		if next := entries[0]; last != 0 && next.Index > last+1 {
			// There is a gap. A trim records it, because a replay may not know last. It must be in
			// the entry's record, because the log must never show one without the other.
			s.log.room(2, markBytes+entryBytes(next))
			s.placeMark(kindTrim, next.Index)
		}
		for _, e := range entries {
			b = s.log.place(pendingFrame{shard: s, kind: kindEntry, index: e.Index, entry: e})
		}
		return b
	})
}

// DeleteRange deletes the entries from lowest to highest, inclusive, and returns once that is
// durable. They must be a prefix or a suffix of the log; the range may extend beyond the log.
func (s *Shard) DeleteRange(lowest, highest uint64) error {
	s.write.Lock()
	defer s.write.Unlock()
	first, last, err := s.bounds()
	switch {
	case err != nil:
		return err
	case last == 0 || lowest > highest || highest < first || lowest > last:
		return s.log.fail.failure() // nothing to delete
	case lowest <= first:
		return s.mark(kindTrim, min(highest, last)+1)
	case highest >= last:
		return s.mark(kindCut, lowest)
	}
	return fmt.Errorf("raftlog: delete %d to %d from shard %d: want a prefix or a suffix of %d to %d",
		lowest, highest, s.replica.shard, first, last)
}

// Drop durably ends this generation of the shard: its entries are deleted, and every later call
// returns ErrDropped. The caller must have shut raft down. Log.Shard then returns the next
// generation, which does not see the entries of this one.
func (s *Shard) Drop() error {
	s.write.Lock()
	defer s.write.Unlock()
	if _, _, err := s.bounds(); err != nil {
		return err
	}
	return s.mark(kindDrop, 0)
}

func (s *Shard) mark(kind byte, index uint64) error {
	if lost, _ := s.Lost(); lost != 0 {
		defer s.log.signalPurge()
	}
	return s.log.submit(func() *pendingRecord { return s.placeMark(kind, index) })
}

// placeMark places a cut, a trim or a drop. Log.mu is held.
func (s *Shard) placeMark(kind byte, index uint64) *pendingRecord {
	return s.log.place(pendingFrame{shard: s, kind: kind, index: index, encoded: appendMark(nil, kind, s.replica, index)})
}

// applied makes a durable frame of record seq visible and returns the change in the size of the
// live entries. Only the committer calls it.
func (s *Shard) applied(f pendingFrame, seq uint64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if invariant.Enabled && seq < s.latest {
		invariant.Violated("shard %d gets record %d after record %d", s.replica.shard, seq, s.latest)
	}
	grown, err := s.apply(f.kind, f.index, position{record: seq, offset: f.offset, size: f.size}, true)
	if err != nil {
		// The same bounds were checked under s.write when the frame was placed, and cannot have
		// changed since: only a bug can make memory and journal disagree.
		panic(fmt.Sprintf("raftlog: shard %d: %v", s.replica.shard, err))
	}
	if invariant.Enabled && len(s.positions.runs) > 1 {
		invariant.Violated("the log of shard %d has a gap after index %d", s.replica.shard, s.positions.runs[0].last())
	}
	return grown
}

// apply applies a frame, both for new frames and in a replay, and returns the change in the size of
// the live entries. s.mu is held, or s is not shared yet.
func (s *Shard) apply(kind byte, index uint64, where position, whole bool) (grown int64, err error) {
	before := s.positions.bytes
	s.latest = where.record
	if kind == kindDrop {
		s.positions = positions{}
		s.latest = 0
		s.dropped = true
		return -before, nil
	}
	if kind == kindLost {
		_ = s.lose(index, where, errTombstone) // Lost returns it
	}
	err = s.positions.apply(kind, index, where, whole)
	return s.positions.bytes - before, err
}
