package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// A frame with a wrong checksum cannot say whose it is. So each record has a summary, which repeats
// the headers of its frames under a checksum of its own:
//
//	frames × (kind · log type · shard · generation · index · size · term, all varints) · CRC-32C u32
//
// The checksum starts from the record's number. The summary is stored as the record's Extensions,
// which programs that write none ignore.

// maxSummaryBytes is the most that one frame adds to a summary.
const maxSummaryBytes = 1 + 2 + 5 + 10 + 10 + 3 + 10

// summarise returns the summary of a record that was just encoded.
func summarise(seq uint64, record []byte, frames int) []byte {
	b := make([]byte, 0, frames*maxSummaryBytes+crc32.Size)
	for len(record) > 0 {
		f, err := parseFrame(record)
		if err != nil {
			panic(fmt.Sprintf("raftlog: record %d was encoded wrongly: %v", seq, err))
		}
		for _, field := range [...]uint64{
			uint64(f.kind), uint64(f.logType), uint64(f.replica.shard), f.replica.generation,
			f.index, uint64(len(f.bytes)), f.term,
		} {
			b = binary.AppendUvarint(b, field)
		}
		record = record[len(f.bytes):]
	}
	return binary.BigEndian.AppendUint32(b, crc32.Update(uint32(seq), castagnoli, b))
}

// walkSummary verifies the summary of a record, and calls visit with the header of each frame.
func walkSummary(seq uint64, summary []byte, visit func(where position, header frame) error) error {
	end := len(summary) - crc32.Size
	if end <= 0 || binary.BigEndian.Uint32(summary[end:]) != crc32.Update(uint32(seq), castagnoli, summary[:end]) {
		return errors.New("the record has no intact summary")
	}
	where := position{record: seq}
	for b := summary[:end]; len(b) > 0; where.offset += where.size {
		var fields [7]uint64
		for i := range fields {
			v, n := binary.Uvarint(b)
			if n <= 0 {
				return errors.New("the record's summary is cut short")
			}
			fields[i], b = v, b[n:]
		}
		if fields[0] < uint64(kindEntry) || fields[0] > uint64(kindLost) {
			return fmt.Errorf("got kind %d in the record's summary, want %d to %d", fields[0], kindEntry, kindLost)
		}
		where.size = uint32(fields[5])
		header := frame{
			kind: byte(fields[0]), logType: raft.LogType(fields[1]),
			replica: replica{shard: uint32(fields[2]), generation: fields[3]}, index: fields[4], term: fields[6],
		}
		if err := visit(where, header); err != nil {
			return err
		}
	}
	return nil
}
