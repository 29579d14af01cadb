package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/hashicorp/raft"
)

// Damage costs only the contents of the entries whose frames it has hit. These entries are lost.
//
// Which ones they are is never read from the damaged frames. A running log has their positions in
// memory. Open takes them from the record's summary, along with cuts, trims and drops, and refuses a
// damaged record without one. Either way a lost entry keeps its place in its log. So a log never
// looks shorter than what its replica has acknowledged, and Raft cannot vote as if it were.
//
// The package discards nothing by itself. The replica learns of the loss from Lost or GetLog. It
// trims the entry if its state includes it, restores it from another node, or drops the log once
// other nodes can replace it.
//
// Further damage could make the record's owners unknown, so Full asks for a Reclaim, which deletes
// all records up to the damaged one. It carries a lost entry forward as a tombstone, so that a
// replica that waits for its repair does not make the journal grow. Programs that know no
// tombstones refuse them, as they would the damaged record. To allow a downgrade again, tombstones
// are deleted in the same way once no log has a lost entry.

// ErrLost means that a log has an entry whose contents were lost to damage.
var ErrLost = errors.New("a log entry is lost")

// errTombstone is the cause of a loss whose damaged record has been deleted.
var errTombstone = errors.New("its record in the journal was damaged")

// maxDamaged is the number of damaged records in a journal above which its disk counts as broken.
const maxDamaged = 1024

// lostEntry is an entry that was unreadable at a position.
type lostEntry struct {
	where position
	err   error // the error for readers, which wraps ErrLost
}

// Lost returns the highest index of a lost entry and what happened to it, or 0 and nil. Open finds
// all lost entries. Later ones are found when they are read or carried forward.
func (s *Shard) Lost() (index uint64, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, e := range s.lost {
		switch at := s.positions.find(i); {
		case at == nil || *at != e.where: // it was deleted or replaced
			delete(s.lost, i)
		case i > index:
			index, cause = i, e.err
		}
	}
	return index, cause
}

// lose records a lost entry, and returns the error for its readers. s.mu is held, or s is not
// shared yet.
func (s *Shard) lose(index uint64, where position, cause error) error {
	if s.lost == nil {
		s.lost = make(map[uint64]lostEntry)
	}
	// The cause is not wrapped: it may be the store's raft.ErrLogNotFound, which means "trimmed" to callers.
	err := fmt.Errorf("%w: shard %d index %d: %s", ErrLost, s.replica.shard, index, cause.Error())
	s.lost[index] = lostEntry{where, err}
	return err
}

// readFailed handles an entry that could not be read at a position. It returns nil if the entry is
// no longer there: Reclaim may have moved it and deleted the record meanwhile.
func (s *Shard) readFailed(index uint64, where position, cause error) error {
	if !s.has(carriedEntry{index: index, from: where}) {
		return nil
	}
	if !errors.Is(cause, errTombstone) {
		if err := s.log.tolerate(where.record, cause); err != nil {
			err = fmt.Errorf("raftlog: shard %d index %d: %w", s.replica.shard, index, err)
			s.log.fail.poison(err)
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.positions.find(index); at == nil || *at != where {
		return nil
	}
	return s.lose(index, where, cause)
}

// tolerate returns nil if the log can continue although a record could not be read. An error of the
// operating system may concern the whole disk and be gone after a restart, so it must not cost
// entries, unless Check has found that it concerns this record.
func (l *Log) tolerate(seq uint64, cause error) error {
	_, system := errors.AsType[syscall.Errno](cause)
	l.mu.Lock()
	failed := l.closed || system && !l.damaged[seq]
	l.mu.Unlock()
	if failed {
		return cause
	}
	return l.noteDamage(seq, cause)
}

// noteDamage records a damaged record and asks for its deletion. It fails if there are too many.
func (l *Log) noteDamage(seq uint64, cause error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.damaged[seq] || seq <= l.deleting {
		return nil
	}
	if len(l.damaged) == maxDamaged {
		return fmt.Errorf("the journal is damaged in more than %d records: %w", maxDamaged, cause)
	}
	l.damaged[seq] = true
	l.stats.Damaged++
	l.logger.Error("a record of the journal is damaged", "error", cause)
	l.full.Raise()
	return nil
}

// lastToPurge returns the last record that Reclaim should delete because of damage, or 0. Log.mu is
// held.
func (l *Log) lastToPurge() (last uint64) {
	for seq := range l.damaged {
		last = max(last, seq)
	}
	if l.tombstone < l.first {
		return last
	}
	for _, s := range l.shards {
		if index, _ := s.Lost(); index != 0 {
			return last
		}
	}
	return max(last, l.tombstone)
}

// signalPurge sends Full a token if Reclaim should delete records because of damage.
func (l *Log) signalPurge() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastToPurge() != 0 {
		l.full.Raise()
	}
}

// collectDamaged is collect for what is left of a damaged record.
func (l *Log) collectDamaged(seq uint64, record []byte, damage error, load map[*Shard][]carriedEntry) (size int) {
	if cached, ok := l.cache.get(seq); ok {
		record, damage = cached, nil
	}
	l.mu.Lock()
	shards := slices.Collect(maps.Values(l.shards))
	l.mu.Unlock()
	for _, s := range shards {
		for _, m := range s.entriesIn(seq) {
			if f, err := s.frameAt(m.index, m.from, record, damage); err == nil {
				m.frame = appendCarry(nil, f.bytes)
			} else {
				m.frame = s.tombstone(m.index, l.termAt(m.from))
			}
			load[s] = append(load[s], m)
			size += len(m.frame)
		}
	}
	return size
}

// entriesIn returns the live entries in a record, without their frames.
func (s *Shard) entriesIn(seq uint64) (entries []carriedEntry) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, run := range s.positions.runs {
		for i, where := range run.at {
			if where.record == seq {
				entries = append(entries, carriedEntry{index: run.first + uint64(i), from: where})
			}
		}
	}
	return entries
}

// tombstone returns the frame that stands for a lost entry.
func (s *Shard) tombstone(index, term uint64) []byte {
	e := raft.Log{Index: index, Term: term}
	if s.MayBeConfiguration(index) {
		e.Type = raft.LogConfiguration
	}
	b := appendEntry(nil, s.replica, &e)
	b[prefixBytes] = kindLost
	return seal(b, 0)
}

// termAt returns the term of the entry at a position according to its record's summary, or 0 if
// that is unreadable.
func (l *Log) termAt(where position) (term uint64) {
	_, summary, _ := l.bytes(where.record)
	_ = walkSummary(where.record, summary, func(at position, header frame) error {
		if at == where {
			term = header.term
		}
		return nil
	})
	return term
}

// Copy encodes an entry for Restore on another node.
func (s *Shard) Copy(index uint64) ([]byte, error) {
	var e raft.Log
	if err := s.GetLogOrKept(index, &e); err != nil {
		return nil, err
	}
	return appendEntry(nil, s.replica, &e), nil
}

// Restore durably replaces the highest lost entry with another replica's Copy of it. In Raft, index
// and term identify an entry, whether it is committed or not. Restore refuses any other.
func (s *Shard) Restore(copied []byte) error {
	f, err := parseFrame(copied)
	if err := cmp.Or(err, checkFrame(copied)); err != nil {
		return fmt.Errorf("raftlog: restore an entry: %w", err)
	}
	s.write.Lock()
	defer s.write.Unlock()
	index, _ := s.Lost()
	where, err := s.where(index)
	if err != nil {
		return err
	}
	term := s.log.termAt(where)
	if f.kind != kindEntry || f.replica.shard != s.replica.shard || f.index != index || f.term != term || term == 0 {
		return fmt.Errorf("raftlog: got entry %d of term %d in shard %d, want %d of term %d in shard %d",
			f.index, f.term, f.replica.shard, index, term, s.replica.shard)
	}
	defer s.log.signalPurge()
	carried := appendCarry(nil, appendEntry(nil, s.replica, new(f.entry())))
	return s.log.submit(func() *pendingRecord {
		return s.log.place(pendingFrame{shard: s, kind: kindCarry, index: index, encoded: carried})
	})
}
