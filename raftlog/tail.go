package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"time"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// The layout of a raft-wal segment file, v0.4.2: a header, then frames. A frame has 8 bytes (type,
// 3 reserved, then the length or, in a commit, the CRC-32C of everything since the previous commit)
// and a payload padded to 8 bytes.
const (
	walHeaderBytes = 32
	walFrameBytes  = 8

	// walRecordBytes is more than raft-wal adds to the data of one record: the
	// header of the file, those of the frames, padding and the encoded log.
	walRecordBytes = 128

	// scanBytes is the buffer size for reading the unused part of a segment.
	scanBytes = 1 << 20
)

// walCommit is a commit frame found in a segment.
type walCommit struct {
	start, at int64  // its checksum covers start up to at, its own offset
	sum       uint32 // the checksum
	records   uint64 // records up to here
	index     int64  // where the index of a sealed segment starts; 0 if it is not sealed
	damaged   bool   // set by repairSegment if it has corrected sum
}

// end returns where the next append goes, or 0 if nothing was committed.
func (c walCommit) end() int64 {
	if c.at == 0 {
		return 0
	}
	return c.at + walFrameBytes
}

// repairTail prepares the last segment of the raft-wal in dir for opening. raft-wal v0.4.2 does not
// handle three cases:
//
// If the process ended after a segment was sealed but before it was replaced, the segment refuses
// every further append, so repairTail completes the rotation. The remains of an unfinished append may
// be mistaken for frames after the next, shorter append, so it overwrites them with zeros. A
// damaged frame header silently ends the log there, so it returns an error if records follow one,
// or if the log ends below its watermark.
//
// The result is synced: an append that a killed process wrote but did not sync looks complete, and
// readers would consider it durable. repairTail returns the files through which to open the log.
func repairTail(dir string, disk walDisk, state types.PersistentState, watermark uint64) (types.VFS, error) {
	var files types.VFS = segmentFiles{VFS: disk.files, fits: disk.fits}
	if len(state.Segments) == 0 {
		return files, checkEnd(0, watermark)
	}
	tail := state.Segments[len(state.Segments)-1]
	name := segment.FileName(tail)
	f, err := disk.files.OpenWriter(dir, name)
	if errors.Is(err, fs.ErrNotExist) {
		// It may be registered but not yet created: raft-wal then creates it.
		if err := checkEnd(tail.BaseIndex-1, watermark); err != nil {
			return nil, fmt.Errorf("segment %s is missing: %w", name, err)
		}
		return files, nil
	}
	if err != nil {
		return nil, err
	}
	last, err := repairSegment(f, tail.BaseIndex, watermark)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("segment %s: %w", name, err)
	}
	if last.damaged {
		files = resealedFiles{VFS: files, name: name, commit: last}
	}
	if last.index == 0 {
		return files, nil
	}
	return files, disk.meta.CommitState(sealed(state, last))
}

// sealed returns the state as raft-wal's rotation would leave it. raft-wal's Open then creates the
// file of the new segment.
func sealed(state types.PersistentState, last walCommit) types.PersistentState {
	old := &state.Segments[len(state.Segments)-1]
	old.SealTime = time.Now()
	old.MaxIndex = old.BaseIndex + last.records - 1
	old.IndexStart = uint64(last.index)
	next := types.SegmentInfo{
		ID:         state.NextSegmentID,
		BaseIndex:  old.MaxIndex + 1,
		MinIndex:   old.MaxIndex + 1,
		Codec:      wal.CodecBinaryV1,
		CreateTime: time.Now(),
		SizeLimit:  old.SizeLimit,
	}
	state.NextSegmentID++
	state.Segments = append(state.Segments, next)
	return state
}

// repairSegment zeroes what follows the last commit of a segment that starts with record base, and
// returns that commit. It writes the commit again, because its sync may have failed: see rewrite.
// Earlier commits were synced before it began.
func repairSegment(f types.WritableFile, base, watermark uint64) (walCommit, error) {
	last, rest, err := checkTail(f, base, watermark)
	if err != nil {
		return last, err
	}
	if err := checkEnd(base+last.records-1, watermark); err != nil {
		return last, err
	}
	clear(rest)
	commit := make([]byte, last.end()-last.start)
	if _, err := f.ReadAt(commit, last.start); err != nil && len(commit) > 0 {
		return last, err
	}
	if _, err := f.WriteAt(append(commit, rest...), last.start); err != nil {
		return last, err
	}
	if sum := crc32.Checksum(commit[:last.at-last.start], castagnoli); sum != last.sum {
		last.sum, last.damaged = sum, true
	}
	return last, f.Sync()
}

// checkTail returns the last commit of a segment that starts with record base, and what an
// unfinished append may have left after it. Anything else there is a damaged part, which is an
// error.
func checkTail(f io.ReaderAt, base, watermark uint64) (last walCommit, rest []byte, err error) {
	if last, err = lastCommit(f, base, watermark); err != nil {
		return last, nil, err
	}
	end := last.end()
	used, size, err := usedBytes(f, end)
	if err != nil {
		return last, nil, err
	}
	// The committer writes one record at a time, so at most one is unfinished. It consists of its
	// data and, if it was about to seal the segment, the index.
	maxBytes := maxCommitBytes + 4*int64(last.records+1) + walRecordBytes
	if used > maxBytes {
		return last, nil, fmt.Errorf("%d bytes after the last commit at %d, want at most %d from an unfinished append", used, end, maxBytes)
	}
	rest = make([]byte, min(maxBytes, size-end)) // including apparent zeros, which may not be durable either
	if _, err := f.ReadAt(rest, end); err != nil && !errors.Is(err, io.EOF) {
		return last, nil, err
	}
	unfinished := base + last.records
	if seq, at := laterRecord(rest, unfinished); seq != 0 {
		return last, nil, fmt.Errorf("record %d at offset %d is behind a damaged part that starts at or after offset %d, want record %d there",
			seq, end+at, end, unfinished)
	}
	return last, rest, nil
}

// lastCommit finds the last commit of a segment that starts with record base. Like raft-wal, it
// walks the frames up to the first invalid one, and verifies only a commit that may be torn.
func lastCommit(r io.ReaderAt, base, watermark uint64) (walCommit, error) {
	var before, last, walked walCommit
	headers := newReadAhead(r)
	var head [walFrameBytes]byte
	for offset := int64(walHeaderBytes); ; offset += walFrameBytes {
		n, err := headers.ReadAt(head[:], offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return last, err
		}
		if n < len(head) {
			clear(head[:]) // treat the end of the file like zeros
		}
		word := binary.LittleEndian.Uint32(head[4:])
		payload := (int64(word) + 7) &^ 7
		switch head[0] {
		case segment.FrameEntry:
			walked.records++
			offset += payload
			continue
		case segment.FrameIndex:
			walked.index = offset + walFrameBytes
			offset += payload
			continue
		case segment.FrameCommit:
			walked.start = last.end()
			walked.at = offset
			walked.sum = word
			before, last = last, walked
			continue
		}
		break
	}
	if last.at == 0 || walked.records > last.records {
		return last, nil // a later append had begun, so this one was acknowledged
	}
	if base+last.records-1 <= watermark {
		return last, nil
	}
	sum := crc32.New(castagnoli)
	if _, err := io.Copy(sum, io.NewSectionReader(r, last.start, last.at-last.start)); err != nil {
		return last, err
	}
	if sum.Sum32() != last.sum {
		return before, nil
	}
	return last, nil
}

// usedBytes returns the file's size and how many bytes after offset are in use, up to the last one
// that is not zero. Segments are pre-allocated with zeros.
func usedBytes(r io.ReaderAt, offset int64) (used, size int64, err error) {
	buf := make([]byte, scanBytes)
	for at := offset; ; {
		n, err := r.ReadAt(buf, at)
		if bytes.Count(buf[:n], []byte{0}) < n { // many times faster than TrimRight
			used = at - offset + int64(len(bytes.TrimRight(buf[:n], "\x00")))
		}
		at += int64(n)
		if errors.Is(err, io.EOF) {
			return used, max(at, offset), nil
		}
		if err != nil {
			return 0, 0, err
		}
	}
}

// laterRecord searches rest for a record with a number above seq and returns its number and offset.
// A record must have raft-wal's headers around a frame with a valid checksum. If a user writes
// exactly that into a value, with the right number, and the power fails at that moment, the node
// refuses to start.
func laterRecord(rest []byte, seq uint64) (found uint64, offset int64) {
	for i := 0; i+walFrameBytes <= len(rest); i += walFrameBytes {
		if rest[i] != segment.FrameEntry || rest[i+1]|rest[i+2]|rest[i+3] != 0 {
			continue
		}
		payload := rest[i+walFrameBytes:]
		size := binary.LittleEndian.Uint32(rest[i+4:])
		if uint64(size) > uint64(len(payload)) {
			continue
		}
		if got, data, _, ok := walRecord(payload[:size]); ok && got > seq && checkFrame(data) == nil {
			return got, int64(i)
		}
	}
	return 0, 0
}

// walRecord decodes the number and data of a record as written by raft-wal's codec: index, term,
// type and length as varints, then the data. It also returns what follows them.
func walRecord(payload []byte) (seq uint64, data, rest []byte, ok bool) {
	var fields [4]uint64
	for i := range fields {
		v, n := binary.Uvarint(payload)
		if n <= 0 {
			return 0, nil, nil, false
		}
		fields[i], payload = v, payload[n:]
	}
	if fields[3] > uint64(len(payload)) {
		return 0, nil, nil, false
	}
	return fields[0], payload[:fields[3]], payload[fields[3]:], true
}
