package raftlog

import (
	"io"
	"slices"
	"sync"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// segmentTable lists the segments that raft-wal has open, so that a scanner can read their files.
// raft-wal still owns the files, and may close one at any time.
type segmentTable struct {
	mu   sync.RWMutex
	open []*openedSegment // ascending
}

// openedSegment is immutable.
type openedSegment struct {
	info types.SegmentInfo
	file io.ReaderAt
	// writer has the offsets of the records. It is nil if the segment was opened with its index on disk.
	writer *segment.Writer
}

// segmentsOf returns the segments of a journal. Only a raft-wal has any.
func segmentsOf(j journal) *segmentTable {
	switch j := j.(type) {
	case segmented:
		return j.table
	case *walReader:
		return &j.table
	}
	return new(segmentTable)
}

// segmented is a journal with the table of its segments.
type segmented struct {
	journal
	table *segmentTable
}

// find returns the segment that has a record, or nil.
func (t *segmentTable) find(seq uint64) *openedSegment {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, s := range t.open {
		if s.has(seq) {
			return s
		}
	}
	return nil
}

func (t *segmentTable) add(info types.SegmentInfo, file io.ReaderAt, reader types.SegmentReader) {
	t.mu.Lock()
	defer t.mu.Unlock()
	writer, _ := reader.(*segment.Writer)
	t.open = append(t.open, &openedSegment{info: info, file: file, writer: writer})
}

func (t *segmentTable) remove(id uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open = slices.DeleteFunc(t.open, func(s *openedSegment) bool { return s.info.ID == id })
}

func (s *openedSegment) has(seq uint64) bool {
	last := s.info.MaxIndex
	if s.writer != nil {
		last = s.writer.LastIndex()
	}
	return max(s.info.BaseIndex, s.info.MinIndex) <= seq && seq <= last
}

// tableFiler is raft-wal's own filer, but it also maintains a segmentTable.
type tableFiler struct {
	dir   string
	files types.VFS
	table *segmentTable
}

func (f tableFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	files := &segmentOpener{VFS: f.files}
	w, err := segment.NewFiler(f.dir, files).Create(info)
	if err == nil {
		f.table.add(info, files.opened, w)
	}
	return w, err
}

func (f tableFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	files := &segmentOpener{VFS: f.files}
	w, err := segment.NewFiler(f.dir, files).RecoverTail(info)
	if err == nil {
		files.tail.reader = files.opened
		f.table.add(info, files.opened, w)
	}
	return w, err
}

func (f tableFiler) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	files := &segmentOpener{VFS: f.files}
	r, err := segment.NewFiler(f.dir, files).Open(info)
	if err == nil {
		f.table.add(info, files.opened, r)
	}
	return r, err
}

func (f tableFiler) List() (map[uint64]uint64, error) { return segment.NewFiler(f.dir, f.files).List() }

func (f tableFiler) Delete(base, id uint64) error {
	f.table.remove(id)
	return segment.NewFiler(f.dir, f.files).Delete(base, id)
}

// segmentOpener opens one segment for raft-wal, and remembers its file.
type segmentOpener struct {
	types.VFS
	opened io.ReaderAt
	tail   tailFile
}

func (o *segmentOpener) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := o.VFS.Create(dir, name, size)
	o.opened = f
	return f, err
}

func (o *segmentOpener) OpenReader(dir, name string) (types.ReadableFile, error) {
	f, err := o.VFS.OpenReader(dir, name)
	o.opened = f
	return f, err
}

func (o *segmentOpener) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := o.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	o.opened, o.tail = f, tailFile{f, newReadAhead(f)}
	return &o.tail, nil
}

// tailFile is the last segment. It reads ahead only during RecoverTail, which reads each frame's header separately.
type tailFile struct {
	types.WritableFile
	reader io.ReaderAt
}

func (f *tailFile) ReadAt(p []byte, offset int64) (int, error) { return f.reader.ReadAt(p, offset) }
