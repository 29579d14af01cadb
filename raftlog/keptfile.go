package raftlog

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/types"

	"github.com/manykv/manykv/internal/testhook/simhost"
)

const (
	// keptFileBytes is the size at which a kept file ends. Its first reader scans all of it, and a
	// terabyte should not need more files than a start can list in a moment.
	keptFileBytes = 16 << 20
	// keptBufferBytes is how much of a kept file is written, scanned or read at once.
	keptBufferBytes = 128 << 10
)

// errNoRoomToKeep means that the disk needs its space for other files.
var errNoRoomToKeep = errors.New("the disk has no room to spare")

// keptFile is a file with the frames of consecutive entries of one shard. Its name is SHARD-FIRST-LAST.
type keptFile struct {
	shard       uint32
	first, last uint64
	bytes       int64
	offsets     atomic.Pointer[[]uint32]   // where each frame begins and the last one ends; nil if they are not in memory
	recent      atomic.Pointer[keptFrames] // the last read; nil if offsets is
}

// keptFrames has the bytes of consecutive frames. It never changes.
type keptFrames struct {
	first   uint64   // the index of the first entry
	offsets []uint32 // where in the file each frame begins and the last one ends
	bytes   []byte
}

// frame returns the bytes of an entry's frame, or nil if it is not among them. s may be nil.
func (s *keptFrames) frame(index uint64) []byte {
	if s == nil || index < s.first || index-s.first+1 >= uint64(len(s.offsets)) {
		return nil
	}
	start, end := s.offsets[index-s.first]-s.offsets[0], s.offsets[index-s.first+1]-s.offsets[0]
	return s.bytes[start:end:end]
}

func (f *keptFile) name() string { return fmt.Sprintf("%d-%d-%d", f.shard, f.first, f.last) }

// parseKeptName returns false for any other name, such as that of an unfinished file.
func parseKeptName(name string) (f *keptFile, ok bool) {
	f = new(keptFile)
	_, err := fmt.Sscanf(name, "%d-%d-%d", &f.shard, &f.first, &f.last)
	return f, err == nil && f.name() == name && 0 < f.first && f.first <= f.last
}

// read returns the verified frame of an entry.
func (f *keptFile) read(dir string, index uint64) (frame, error) {
	b := f.recent.Load().frame(index)
	if b == nil {
		frames, err := f.readFrames(dir, index)
		if err != nil {
			return frame{}, err
		}
		if len(frames.bytes) <= keptBufferBytes { // a larger one has only this entry
			f.recent.Store(frames)
		}
		b = frames.frame(index)
	}

	entry, err := parseFrame(b)
	if err := cmp.Or(checkFrame(b), err); err != nil {
		return frame{}, err
	}
	if entry.kind != kindEntry && entry.kind != kindCarry || entry.replica.shard != f.shard || entry.index != index {
		return frame{}, fmt.Errorf("got kind %d of shard %d index %d, want entry %d", entry.kind, entry.replica.shard, entry.index, index)
	}
	return entry, nil
}

// readFrames reads an entry and those that follow it, which a follower needs next. With a read for each small entry, it could
// never catch up from a volume with slow operations. No file stays open, because that would keep the space of a released one.
func (f *keptFile) readFrames(dir string, index uint64) (*keptFrames, error) {
	file, err := os.Open(filepath.Join(dir, f.name()))
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // nothing was written

	offsets := f.offsets.Load()
	if offsets == nil {
		scanned, err := scanKeptFile(file, f.last-f.first+1)
		if err != nil {
			return nil, err
		}
		offsets = &scanned
		f.offsets.Store(offsets)
	}

	rest := (*offsets)[index-f.first:]
	fitting, _ := slices.BinarySearch(rest, rest[0]+keptBufferBytes)
	frames := &keptFrames{first: index, offsets: rest[:max(fitting, 2)]}
	frames.bytes = make([]byte, frames.offsets[len(frames.offsets)-1]-rest[0])
	_, err = file.ReadAt(frames.bytes, int64(rest[0]))
	return frames, err
}

// scanKeptFile returns the offsets of a file with so many frames. It checks only their lengths.
func scanKeptFile(file io.Reader, frames uint64) (offsets []uint32, err error) {
	in := bufio.NewReaderSize(io.LimitReader(file, keptFileBytes+maxFrameBytes), keptBufferBytes)
	offset := uint32(0)
	for range frames {
		prefix, err := in.Peek(prefixBytes)
		if err != nil {
			return nil, fmt.Errorf("offset %d: %w", offset, err)
		}
		n := prefixBytes + uint64(binary.BigEndian.Uint32(prefix))
		if n < entryFixedBytes || n > maxFrameBytes {
			return nil, fmt.Errorf("offset %d: got a frame of %d bytes, want %d to %d", offset, n, entryFixedBytes, maxFrameBytes)
		}
		if _, err := in.Discard(int(n)); err != nil {
			return nil, fmt.Errorf("offset %d: %w", offset, err)
		}
		offsets = append(offsets, offset)
		offset += uint32(n)
	}
	return append(offsets, offset), nil
}

// keptWriter appends entries to the kept log of one shard. Readers see a file once it is complete.
type keptWriter struct {
	kept      *Kept
	shard     uint32
	hasRoom   func(bytes int64) bool
	simulated simhost.Disk // Config.Simulated

	file    types.WritableFile // the unfinished file, or nil
	entries *keptFile          // describes that file
	buffer  []byte
}

func (w *keptWriter) unfinishedPath() string {
	return filepath.Join(w.kept.dir, fmt.Sprint(w.shard, ".new"))
}

func (w *keptWriter) append(f frame) error {
	if w.entries == nil {
		w.entries = &keptFile{shard: w.shard, first: f.index}
	}
	w.entries.last = f.index
	w.buffer = append(w.buffer, f.bytes...)
	switch {
	case w.entries.bytes+int64(len(w.buffer)) >= keptFileBytes:
		return w.finish()
	case len(w.buffer) >= keptBufferBytes:
		return w.flush()
	}
	return nil
}

func (w *keptWriter) flush() error {
	if !w.hasRoom(int64(len(w.buffer))) {
		return errNoRoomToKeep
	}
	if w.file == nil {
		if err := os.MkdirAll(w.kept.dir, 0o700); err != nil {
			return err
		}
		file, err := os.OpenFile(w.unfinishedPath(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return err
		}
		w.file = file
		if w.simulated != nil {
			w.file = simulatedKeptFile{file, w.simulated}
		}
	}
	n, err := w.file.WriteAt(w.buffer, w.entries.bytes)
	w.entries.bytes += int64(n)
	w.kept.bytes.Add(int64(n))
	w.buffer = w.buffer[:0]
	return err
}

// finish completes the current file, if there is one. Syncing it is not needed for safety, but
// hundreds of megabytes of dirty pages would later delay the syncs of the journal.
func (w *keptWriter) finish() error {
	if w.entries == nil {
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	if err := errors.Join(w.file.Sync(), w.file.Close()); err != nil {
		return err
	}
	if err := os.Rename(w.unfinishedPath(), filepath.Join(w.kept.dir, w.entries.name())); err != nil {
		return err
	}
	w.kept.add(w.entries, true)
	w.file, w.entries = nil, nil
	return nil
}

// abandon deletes the unfinished file.
func (w *keptWriter) abandon() {
	if w.file != nil {
		_ = errors.Join(w.file.Close(), os.Remove(w.unfinishedPath())) // the next start tries again
		w.kept.bytes.Add(-w.entries.bytes)
	}
}
