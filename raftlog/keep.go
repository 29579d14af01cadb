package raftlog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// The kept log of a shard ends with an entry that the journal has too. That shows that no entry is
// missing between the two, and that both are from the same history.

// keptAtOnce is how many shards share one pass over the journal. Each has a buffer and an open file.
const keptAtOnce = 16

// A Need says which entries other replicas of a shard may still ask for.
type Need struct {
	Shard *Shard
	From  uint64 // the first entry that they need, or 0 for all
	// Through is the entry with which the journal will begin. If it is not the first one already, it must be committed.
	Through uint64
	// MarginBytes of entries are kept before From, because a leader may not know how far a follower is.
	MarginBytes int64
	// MaxBytes limits the kept log of the shard, which loses its oldest files first.
	MaxBytes int64
}

// Keep copies needed entries from the journal to Config.Kept, so that the caller can trim them. It
// also deletes the files that nobody needs, and those that no log continues. If entries cannot be
// copied, the shard keeps none.
func (l *Log) Keep(ctx context.Context, needs []Need) {
	l.reclaiming.Lock() // Reclaim would move the entries
	defer l.reclaiming.Unlock()
	for _, shard := range l.keptLog.shardNumbers() {
		if !l.Shard(shard).continuesKept() {
			l.keptLog.removeAll(shard)
		}
	}
	var copies []*keptCopy
	for _, need := range needs {
		if first := l.releaseUnneeded(need); first <= need.Through {
			writer := keptWriter{kept: l.keptLog, shard: need.Shard.replica.shard, hasRoom: l.roomToKeep, simulated: l.simulated}
			copies = append(copies, &keptCopy{Need: need, next: first, writer: writer})
		}
	}
	for group := range slices.Chunk(copies, keptAtOnce) {
		l.copyToKept(ctx, group)
	}
}

// releaseUnneeded deletes the files that are not needed, and returns the first entry to copy.
func (l *Log) releaseUnneeded(need Need) (first uint64) {
	s, shard := need.Shard, need.Shard.replica.shard
	if need.From >= need.Through {
		l.keptLog.removeAll(shard)
		return need.Through + 1
	}
	// One file before From stays as the margin.
	l.keptLog.removeWhile(shard, func(files []*keptFile) bool { return len(files) > 1 && files[1].last < need.From })
	l.keptLog.limit(shard, need.MaxBytes)
	if current, _ := s.FirstIndex(); need.Through <= current { // nothing leaves the journal
		return need.Through + 1
	}
	first = s.FirstWithin(need.From, need.MarginBytes)
	if last := l.keptLog.span(shard).last; last != 0 {
		first = last + 1
	}
	return max(first, s.FirstWithin(need.Through+1, need.MaxBytes))
}

// keptCopy is the progress of Keep in one shard.
type keptCopy struct {
	Need
	writer keptWriter
	next   uint64   // the entry to copy next
	where  position // its place in the journal
	ended  bool
}

// copyToKept copies the entries of several shards in the order of their records. Copying one shard
// after the other would read every record once for each shard.
func (l *Log) copyToKept(ctx context.Context, copies []*keptCopy) {
	for _, c := range copies {
		l.endIfDone(c, c.locate())
	}
	records := l.scan(l.LastRecord())
	for {
		copies = slices.DeleteFunc(copies, func(c *keptCopy) bool { return c.ended })
		if len(copies) == 0 {
			return
		}
		seq := slices.MinFunc(copies, func(a, b *keptCopy) int { return cmp.Compare(a.where.record, b.where.record) }).where.record
		record, _, damage := records.verify(seq) // the cache is for recent records
		for _, c := range copies {
			l.endIfDone(c, cmp.Or(ctx.Err(), c.copyFrom(seq, record, damage)))
		}
	}
}

// locate finds the next entry, if one is left.
func (c *keptCopy) locate() (err error) {
	if c.next <= c.Through {
		c.where, err = c.Shard.where(c.next)
	}
	return err
}

// copyFrom copies the next entries, as long as they are in this record.
func (c *keptCopy) copyFrom(seq uint64, record []byte, damage error) error {
	for c.next <= c.Through && c.where.record == seq {
		f, err := c.Shard.frameAt(c.next, c.where, record, damage)
		if err != nil {
			return err
		}
		if err := c.writer.append(f); err != nil {
			return err
		}
		c.next++
		if err := c.locate(); err != nil {
			return err
		}
	}
	return nil
}

// endIfDone ends a copy that is complete or has failed. After a failure, the next Keep deletes the
// shard's files if the journal has been trimmed past them.
func (l *Log) endIfDone(c *keptCopy, err error) {
	if err == nil && c.next <= c.Through {
		return
	}
	c.ended = true
	if err == nil {
		err = c.writer.finish()
	}
	l.keptLog.limit(c.writer.shard, c.MaxBytes)
	if err == nil {
		return
	}
	c.writer.abandon()
	if !errors.Is(err, context.Canceled) {
		l.logger.Warn("could not keep log entries for a replica that is behind; it may need a snapshot", "shard", c.writer.shard, "error", err)
	}
}

// continuesKept reports whether the shard has a kept log, and its journal continues that.
func (s *Shard) continuesKept() bool {
	first, last, err := s.bounds() // before the span: Keep extends that before the journal is trimmed
	span := s.log.keptLog.span(s.replica.shard)
	if err != nil || span.last == 0 || span.last < first || span.last > last {
		return false
	}
	if span.trusted {
		return true
	}
	var own raft.Log
	f, err := s.log.keptLog.read(s.replica.shard, span.last)
	if err != nil || s.GetLog(span.last, &own) != nil {
		return false
	}
	kept := f.entry()
	if !bytes.Equal(appendEntry(nil, s.replica, &kept), appendEntry(nil, s.replica, &own)) {
		s.log.keptLog.removeAll(s.replica.shard)
		return false
	}
	s.log.keptLog.trust(s.replica.shard)
	return true
}

// GetLogOrKept is GetLog that also finds the kept entries before the first one of the journal.
func (s *Shard) GetLogOrKept(index uint64, e *raft.Log) error {
	err := s.GetLog(index, e)
	if !errors.Is(err, raft.ErrLogNotFound) || !s.continuesKept() {
		return err
	}
	f, err := s.log.keptLog.read(s.replica.shard, index)
	if err != nil {
		if !errors.Is(err, errNotKept) {
			s.log.logger.Warn("a file of the kept log is unreadable; a replica that is behind may need a snapshot", "error", err)
		}
		return raft.ErrLogNotFound
	}
	*e = f.entry()
	return nil
}
