package fsm

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// A stream carries all rows of a shard in key order:
//
//	header  magic u32 · version u8 · shard u32 · position · crc u32
//	frame   kind u8 · length u32 · body of that length · crc u32
//	block   kind 1: rows, each  length uvarint · key · length uvarint · value
//	end     kind 2: number of rows u64 · xxhash64 u64
//
// A position is index u64 · term u64 · lead term u64. Keys are without their shard, so that a
// stream cannot write outside the shard that it restores. crc is the CRC-32C of the header or frame
// before it. The hash in the end frame covers all bytes before that frame, and so detects missing
// or repeated frames.
//
// A stream that continues after a Checkpoint has version 2, and a frame of kind 3 with the checkpoint's key
// after its header. Its end frame covers only this stream.
const (
	streamMagic    = 0x6d6b7673 // "mkvs"
	streamVersion  = 1
	resumedVersion = 2

	positionBytes = 3 * 8
	crcBytes      = 4
	headerBytes   = 4 + 1 + 4 + positionBytes + crcBytes
	frameHead     = 1 + 4
	endBytes      = 8 + 8

	frameBlock byte = 1
	frameEnd   byte = 2
	frameAfter byte = 3
)

const (
	// blockBytes is the maximum size of a block, unless a single row is larger. Sender and receiver
	// keep one block of a stream in memory, and the transport sends it as one frame. It is large
	// enough to make the overhead of a frame insignificant.
	blockBytes = 256 << 10

	// maxRowBytes is the maximum size of a row, and thus of a block: twice the maximum size of a
	// value, which leaves room for its key and the machine's own data.
	maxRowBytes = 16 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendCRC(dst []byte, of []byte) []byte {
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(of, castagnoli))
}

// shardSpan returns the range of a shard's rows. The number after the shard's cannot overflow,
// because clusters have far fewer shards.
func shardSpan(shard sharding.Shard) pebble.KeyRange {
	return pebble.KeyRange{Start: layout.ShardPrefix(shard), End: layout.ShardPrefix(shard + 1)}
}

// firstRecord decodes the first row of a state, which must be the record.
func firstRecord(key, value []byte) (layout.Record, error) {
	if string(key) != layout.RecordKey {
		return layout.Record{}, fmt.Errorf("the first row is %.32x, want the record", key)
	}
	rec, err := layout.DecodeRecord(value)
	if err != nil {
		return layout.Record{}, fmt.Errorf("the record: %w", err)
	}
	return rec, nil
}

// Stream is a snapshot of a machine's whole state, which another node reads with Stage. Close it
// soon: while it is open, Pebble keeps the files and memtables of that state.
//
// Read and Close may be called from different goroutines. Closing the store ends open streams:
// their Read returns ErrClosed.
type Stream struct {
	*view
	left   []byte // the unread part of frame; view.mu guards it and the fields below
	frame  []byte
	sum    xxhash.Digest
	count  uint64
	ended  bool // the last frame has been built
	failed error
}

// Stream starts a stream of the machine's state.
func (m *machine) Stream() (*Stream, error) {
	v, err := m.view(background.Transfer)
	if err != nil {
		return nil, err
	}
	s := &Stream{view: v}
	s.begin("")
	return s, nil
}

// Read reads the next bytes of the stream; it returns io.EOF at the end.
func (s *Stream) Read(p []byte) (int, error) {
	defer s.spend(time.Now())
	if err := s.machine.store.acquire(); err != nil {
		return 0, err
	}
	defer s.machine.store.release()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(p) == 0 {
		return 0, nil
	}
	if s.rows == nil {
		return 0, fs.ErrClosed
	}
	if len(s.left) == 0 && s.failed == nil {
		s.failed = s.block()
	}
	if len(s.left) == 0 {
		return 0, s.failed
	}
	n := copy(p, s.left)
	s.left = s.left[n:]
	return n, nil
}

// begin builds the header. after is the key after which the stream continues, or "".
func (s *Stream) begin(after string) {
	s.count = 0
	s.ended = false
	s.failed = nil
	s.sum.Reset()
	version := byte(streamVersion)
	if after != "" {
		version = resumedVersion
	}
	header := append(binary.BigEndian.AppendUint32(nil, streamMagic), version)
	header = binary.BigEndian.AppendUint32(header, uint32(s.machine.shard))
	header = layout.AppendPosition(header, s.record.Position)
	header = appendCRC(header, header)
	s.sum.Write(header)
	if after != "" {
		s.frame = append(append(s.frame[:0], frameAfter, 0, 0, 0, 0), after...)
		s.seal()
		header = append(header, s.frame...)
	}
	s.left = header
}

// block builds a frame with the next rows, as many as fit, or the end frame if there are none left.
// After that it returns io.EOF.
func (s *Stream) block() error {
	if s.ended {
		return io.EOF
	}
	r := s.rows
	if !r.valid() {
		if err := r.below.Error(); err != nil {
			return fmt.Errorf("fsm: streaming shard %d: %w", s.machine.shard, err)
		}
		s.end()
		return nil
	}
	s.frame = append(s.frame[:0], frameBlock, 0, 0, 0, 0)
	for ; r.valid(); r.advance() {
		key := r.key()
		value, err := r.value()
		if err != nil {
			return fmt.Errorf("fsm: streaming shard %d: %w", s.machine.shard, err)
		}
		size := len(key) + len(value) + 2*binary.MaxVarintLen32
		switch full := len(s.frame) > frameHead && len(s.frame)-frameHead+size > blockBytes; {
		case full:
			s.seal()
			return nil
		case size > maxRowBytes:
			return fmt.Errorf("fsm: streaming shard %d: row %.32x has %d bytes, want at most %d", s.machine.shard, key, size, maxRowBytes)
		}
		s.frame = appendRow(s.frame, key, value)
		s.count++
	}
	s.seal() // if the scan has failed, the next block returns the error
	return nil
}

func appendRow(dst, key, value []byte) []byte {
	return codec.AppendBytes(codec.AppendBytes(dst, key), value)
}

func (s *Stream) end() {
	s.frame = append(s.frame[:0], frameEnd, 0, 0, 0, 0)
	s.frame = binary.BigEndian.AppendUint64(s.frame, s.count)
	s.frame = binary.BigEndian.AppendUint64(s.frame, s.sum.Sum64())
	s.seal()
	s.ended = true
}

// seal adds the length and checksum of a frame.
func (s *Stream) seal() {
	binary.BigEndian.PutUint32(s.frame[1:], uint32(len(s.frame)-frameHead))
	s.frame = appendCRC(s.frame, s.frame)
	s.sum.Write(s.frame)
	s.left = s.frame
}
