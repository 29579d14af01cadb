package raftlog

import (
	"fmt"
	"slices"
)

// cachedAtOpen is how many of the last records Open adds to the cache. Adding a small record takes
// longer than reading it, and the older ones would only be evicted again.
const cachedAtOpen = 1024

// rebuild replays the journal from its first to its last record.
func (l *Log) rebuild() error {
	first, err := l.journal.FirstIndex()
	if err != nil {
		return fmt.Errorf("first record: %w", err)
	}
	last, err := l.journal.LastIndex()
	if err != nil {
		return fmt.Errorf("last record: %w", err)
	}
	if last == 0 {
		l.first = 1
		return nil
	}
	r := replay{log: l, whole: first == 1, records: l.scan(last)}
	verified := &verifiedRecords{first: first}
	for seq := first; seq <= last; seq++ {
		size, err := r.record(seq)
		if err != nil {
			return err
		}
		verified.offsets = append(verified.offsets, r.records.offset)
		l.sizes = append(l.sizes, size)
		l.stats.Journal += int64(size)
	}
	if r.unneeded+1 < first {
		return fmt.Errorf("the journal starts at record %d, want at most %d", first, r.unneeded+1)
	}
	for _, s := range l.shards {
		if err := s.positions.join(); err != nil {
			return fmt.Errorf("shard %d generation %d: %w", s.replica.shard, s.replica.generation, err)
		}
		l.stats.Live += s.positions.bytes
	}
	l.verified.Store(verified)
	l.first, l.seq = first, last
	return nil
}

// replay is the state of a replay.
type replay struct {
	log      *Log
	records  *scanner
	whole    bool   // the journal has all its records, from number 1 on
	unneeded uint64 // according to the heads read so far, records up to this one may be missing
}

// record applies a record and returns its size. From the first damaged frame on, it follows the
// record's summary.
func (r *replay) record(seq uint64) (size uint32, err error) {
	var misfit error // set if an intact frame contradicts the logs
	record, summary, damage := r.records.read(seq, func(offset int, f frame) error {
		size += uint32(len(f.bytes))
		misfit = r.apply(f.position(seq, offset), f)
		return misfit
	})
	if misfit != nil {
		return 0, damage
	}
	if damage == nil {
		if r.records.last-seq < cachedAtOpen {
			r.log.cache.put(seq, slices.Clone(record))
		}
		return size, nil
	}
	err = walkSummary(seq, summary, func(where position, f frame) error {
		if where.offset < size {
			return nil
		}
		size += where.size
		if err := r.apply(where, f); err != nil || !f.isEntry() {
			return err
		}
		s := r.log.shards[f.replica.shard]
		if _, err := s.frameAt(f.index, where, record, damage); err != nil {
			_ = s.lose(f.index, where, err) // Lost returns it
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("the journal is damaged, and it is unknown which shards that affects: %w; %w", damage, err)
	}
	return size, r.log.noteDamage(seq, damage)
}

// apply applies the header of the frame at a position.
func (r *replay) apply(where position, f frame) error {
	if f.kind == kindHead {
		if f.index >= where.record {
			return fmt.Errorf("got a head up to record %d, want one before its own", f.index)
		}
		r.unneeded = max(r.unneeded, f.index)
		return nil
	}
	s := r.log.currentShard(f.replica)
	switch {
	case f.replica.generation < s.replica.generation:
		return fmt.Errorf("got a frame of a dropped generation, want %d", s.replica.generation)
	case f.replica.generation > s.replica.generation:
		s = &Shard{log: r.log, replica: f.replica}
		r.log.shards[f.replica.shard] = s
	}
	s.noteType(f.index, f.logType)
	if _, err := s.apply(f.kind, f.index, where, r.whole); err != nil {
		return err
	}
	switch f.kind {
	case kindLost:
		r.log.tombstone = where.record
	case kindDrop:
		r.log.nextGeneration(s)
	}
	return nil
}
