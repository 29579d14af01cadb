package raftlog

import (
	"bytes"
	"errors"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"

	"github.com/manykv/manykv/internal/memory"
)

// raft-wal encodes every record into new memory, only to copy it into its segment's buffer. A codec of our own cannot
// avoid that, because segments store the codec's ID. So a walJournal encodes the record with raft-wal's codec into
// reused memory, and gives raft-wal an empty record. The segment's writer then exchanges the two.

// codecBytes is more than raft-wal's codec adds to a record: five varints and a time.
const codecBytes = 128

var errNotExchanged = errors.New("raft-wal has stored an empty record without its segment's writer")

// walJournal is a raft-wal whose StoreLog allocates no copy of the record. Only one goroutine may write to it at a time.
type walJournal struct {
	*wal.WAL
	codec   wal.BinaryCodec
	encoded bytes.Buffer // the record that StoreLog is storing, until the segment's writer has taken it
}

func (j *walJournal) StoreLog(record *raft.Log) error {
	buffer := memory.Buffer(len(record.Data) + len(record.Extensions) + codecBytes)
	defer memory.Recycle(buffer) // the segment's writer has copied the bytes
	j.encoded = *bytes.NewBuffer(buffer)
	defer func() { j.encoded = bytes.Buffer{} }()
	if err := j.codec.Encode(record, &j.encoded); err != nil {
		return err
	}
	err := j.WAL.StoreLog(&raft.Log{Index: record.Index})
	if err == nil && j.encoded.Len() > 0 {
		return errNotExchanged // only a change in raft-wal could cause this
	}
	return err
}

// exchangingFiler gives the segments of a walJournal their writers.
type exchangingFiler struct {
	types.SegmentFiler
	journal *walJournal
}

func (f exchangingFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	return f.wrap(f.SegmentFiler.Create(info))
}

func (f exchangingFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	return f.wrap(f.SegmentFiler.RecoverTail(info))
}

func (f exchangingFiler) wrap(w types.SegmentWriter, err error) (types.SegmentWriter, error) {
	if err != nil {
		return nil, err
	}
	return exchangingWriter{w, f.journal}, nil
}

// exchangingWriter appends the record that its journal has encoded instead of the empty one.
type exchangingWriter struct {
	types.SegmentWriter
	journal *walJournal
}

func (w exchangingWriter) Append(entries []types.LogEntry) error {
	if encoded := &w.journal.encoded; encoded.Len() > 0 {
		entries[0].Data = encoded.Next(encoded.Len())
	}
	return w.SegmentWriter.Append(entries)
}
