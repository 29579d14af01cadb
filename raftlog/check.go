package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/manykv/manykv/internal/host/uncached"
)

// Check reads the records after a given one from the disk, up to the journal's current end. It
// calls visit for each, with its damage or nil, until visit returns an error. Damaged records are
// handled as damage.go describes. The log must stay open until Check returns.
func (l *Log) Check(after uint64, visit func(seq uint64, bytes int64, damage error) error) error {
	last := l.LastRecord()
	if err := uncached.Evict(l.dir); err != nil { // both stores read only through the page cache
		return fmt.Errorf("raftlog: %w", err)
	}
	records := l.scan(last)
	for seq := l.firstKept(after + 1); seq <= last; seq = l.firstKept(seq + 1) {
		bytes, damage := records.check(seq)
		if damage != nil { // a failure that passes is no damage
			bytes, damage = l.scanOne(seq).check(seq)
		}
		if damage != nil {
			if l.firstKept(seq) != seq {
				continue
			}
			if !l.concernsRecord(damage) {
				return fmt.Errorf("raftlog: %w", damage)
			}
			if err := l.noteDamage(seq, damage); err != nil {
				l.fail.poison(err)
				return err
			}
		}
		if err := visit(seq, bytes, damage); err != nil {
			return err
		}
	}
	return checkSegments(l.dir, last)
}

// concernsRecord reports whether a failed read is damage of its record, rather than a failure of
// the system. A bad sector leaves the rest of the disk readable.
func (l *Log) concernsRecord(cause error) bool {
	code, system := errors.AsType[syscall.Errno](cause)
	if !system {
		return true
	}
	if code != syscall.EIO || uncached.Evict(l.dir) != nil {
		return false
	}
	last := l.LastRecord()
	_, err := l.scanOne(last).check(last)
	return err == nil
}

// firstKept returns the first record from seq on that Reclaim has not begun to delete.
func (l *Log) firstKept(seq uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(seq, l.first, l.deleting+1)
}

// check verifies a record and its summary.
func (s *scanner) check(seq uint64) (bytes int64, damage error) {
	record, summary, damage := s.verify(seq)
	if damage == nil && len(summary) > 0 {
		if err := walkSummary(seq, summary, func(position, frame) error { return nil }); err != nil {
			damage = fmt.Errorf("record %d: %w", seq, err)
		}
	}
	return int64(len(record)), damage
}

// checkSegments verifies the parts of raft-wal's files that only Open reads: the header of each
// segment, and that the frame headers in the last one lead to a durable record.
func checkSegments(dir string, durable uint64) error {
	filer := segment.NewFiler(dir, walfs.New())
	bases, err := filer.List()
	if err != nil || len(bases) == 0 {
		return err
	}
	for id, base := range bases {
		if base > durable { // it gets its header with its first record
			continue
		}
		info := types.SegmentInfo{ID: id, BaseIndex: base, Codec: wal.CodecBinaryV1}
		r, err := filer.Open(info)
		if err == nil {
			err = r.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("the node cannot restart while segment %s is unreadable: %w", segment.FileName(info), err)
		}
	}
	id := slices.Max(slices.Collect(maps.Keys(bases)))
	name := segment.FileName(types.SegmentInfo{ID: id, BaseIndex: bases[id]})
	f, err := os.Open(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it was reclaimed meanwhile
	}
	if err != nil {
		return err
	}
	last, err := lastCommit(f, bases[id], durable)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := checkEnd(bases[id]+last.records-1, durable); err != nil {
		return fmt.Errorf("the node cannot restart until segment %s is full: %w", name, err)
	}
	return nil
}
