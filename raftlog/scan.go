package raftlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
)

// raft-wal reads 64 KiB for every record, although a single write takes less than 200 bytes. So the
// log reads the segments itself, through the same index and headers. It accepts only what is exactly
// as the committer writes it. Anything else, and any failed read, is left to raft-wal, so that
// nothing in this file decides what is damaged.

const (
	walIndexBytes = 4 // the size of a record's offset in the index of a segment
	// smallRecordBytes is how much is read for a single record before its size is known.
	smallRecordBytes = 512
)

// walNoTime ends every record: it is how raft-wal encodes an AppendedAt that was not set.
var walNoTime, _ = time.Time{}.MarshalBinary()

// A scanner reads records from the disk, fastest in ascending order. It serves one pass of one
// goroutine, and shares no buffer with others. What it returns is valid until its next call.
type scanner struct {
	log         *Log
	last        uint64 // later records may have been incomplete when they were read ahead
	segment     *openedSegment
	index, data readAhead
	offset      uint32 // where the frames of the latest record begin in their segment, or 0 if that is unknown
}

// scan begins a pass over the records up to a durable one.
func (l *Log) scan(last uint64) *scanner {
	return &scanner{log: l, last: last, index: readAhead{bytes: readAheadBytes}, data: readAhead{bytes: readAheadBytes}}
}

// scanOne returns a scanner for a single record.
func (l *Log) scanOne(seq uint64) *scanner {
	return &scanner{log: l, last: seq, data: readAhead{bytes: smallRecordBytes}}
}

// read reads a record and calls visit for each verified frame. With an error, it returns what is
// left of the record and its summary.
func (s *scanner) read(seq uint64, visit func(offset int, f frame) error) (record, summary []byte, err error) {
	record, summary, s.offset = s.readSegment(seq)
	if s.offset == 0 {
		record, summary, err = s.log.bytes(seq)
	}
	if err == nil {
		err = walk(record, visit)
	}
	if err != nil {
		s.offset, err = 0, fmt.Errorf("record %d: %w", seq, err)
	}
	return record, summary, err
}

// verify is read for callers that need no frames.
func (s *scanner) verify(seq uint64) (record, summary []byte, err error) {
	return s.read(seq, func(int, frame) error { return nil })
}

// readSegment returns a record and the offset of its frames, or 0 if the journal must read it.
func (s *scanner) readSegment(seq uint64) (record, summary []byte, offset uint32) {
	start, ok := s.locate(seq)
	if !ok {
		return nil, nil, 0
	}
	header, err := s.data.peek(start, walFrameBytes)
	if err != nil || header[0] != segment.FrameEntry {
		return nil, nil, 0
	}
	size := int64(binary.LittleEndian.Uint32(header[4:]))
	end := start + walFrameBytes + size
	if size > maxCommitBytes || end > math.MaxUint32 {
		return nil, nil, 0
	}
	payload, err := s.data.peek(start+walFrameBytes, int(size))
	if err != nil {
		return nil, nil, 0
	}
	got, record, rest, ok := walRecord(payload)
	length, n := binary.Uvarint(rest)
	if !ok || got != seq || n <= 0 {
		return nil, nil, 0
	}
	summary, ok = bytes.CutSuffix(rest[n:], walNoTime)
	if !ok || uint64(len(summary)) != length {
		return nil, nil, 0
	}
	return record, summary, uint32(end) - uint32(len(record)+len(rest))
}

// locate moves to the segment of a record, and returns the offset of raft-wal's header for it.
func (s *scanner) locate(seq uint64) (offset int64, ok bool) {
	if seq > s.last {
		return 0, false
	}
	if s.segment == nil || !s.segment.has(seq) {
		s.segment = s.log.segments.find(seq)
		if s.segment == nil {
			return 0, false
		}
		s.index = readAhead{file: s.segment.file, bytes: s.index.bytes}
		s.data = readAhead{file: s.segment.file, bytes: s.data.bytes}
	}
	if w := s.segment.writer; w != nil {
		at, err := w.OffsetForFrame(seq)
		return int64(at), err == nil
	}
	info := &s.segment.info
	at := info.IndexStart + (seq-info.BaseIndex)*walIndexBytes
	if info.IndexStart == 0 || at > math.MaxUint32 {
		return 0, false
	}
	b, err := s.index.peek(int64(at), walIndexBytes)
	if err != nil {
		return 0, false
	}
	return int64(binary.LittleEndian.Uint32(b)), true
}

// verifiedRecords locates the records that were intact when the log was opened. Each shard then
// replays its entries. If it read whole records for that, they would be read and verified once more
// for every shard that shares them.
type verifiedRecords struct {
	first   uint64
	offsets []uint32 // scanner.offset of each record from first on
}

// readFrame reads and verifies only the frame of an entry, if its record is one of verifiedRecords.
// If it returns false, the caller must read the record.
func (s *Shard) readFrame(index uint64, where position, e *raft.Log) bool {
	v := s.log.verified.Load()
	if v == nil || where.record-v.first >= uint64(len(v.offsets)) {
		return false
	}
	start, in := v.offsets[where.record-v.first], s.log.segments.find(where.record)
	if start == 0 || in == nil {
		return false
	}
	b := make([]byte, where.size)
	if _, err := in.file.ReadAt(b, int64(start)+int64(where.offset)); err != nil || checkFrame(b) != nil {
		return false
	}
	f, err := s.frameAt(index, position{record: where.record}, b, nil)
	if err == nil {
		*e = f.entry()
	}
	return err == nil
}

// forgetVerified frees verifiedRecords if none of them follows the last deleted record.
func (l *Log) forgetVerified(deleted uint64) {
	if v := l.verified.Load(); v != nil && v.first+uint64(len(v.offsets)) <= deleted+1 {
		l.verified.Store(nil)
	}
}
