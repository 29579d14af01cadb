package backup

import (
	"encoding/binary"
	"io"
	"time"

	"github.com/manykv/manykv/internal/codec"
)

// A segment has the format of a backup (format.go). Its manifest has a Chain, and its blocks belong to shard 0 and
// bucket 0. The data of a block has changes instead of pairs:
//
//	moment varint (its difference from the previous one in the block, with a sign) · bucket varint · deleted u8 · pair
//
// The changes of a key are in their order, and the changes of one log entry have one moment.

// Change sets or deletes a pair.
type Change struct {
	At      Moment
	Bucket  uint64
	Deleted bool
	Pair
}

// Catalogue is the buckets and users from a moment on.
type Catalogue struct {
	At      Moment   `json:"at"`
	Buckets []Bucket `json:"buckets"`
	Users   []User   `json:"users,omitempty"`
}

// segment is a segment in memory.
type segment struct {
	manifest Manifest
	blocks   []Block // their data is not packed
	last     Moment  // of the last change in the last block
	bytes    int
}

// changeOverhead is an upper bound for the encoded size of a change without its key and value.
const changeOverhead = 48

func (s *segment) add(c *Change) {
	size := len(c.Key) + len(c.Value) + changeOverhead
	if n := len(s.blocks); n == 0 || len(s.blocks[n-1].data)+size > cap(s.blocks[n-1].data) {
		s.blocks = append(s.blocks, Block{Number: uint64(n), data: make([]byte, 0, max(size, pageBytes))})
		s.last = 0
	}
	b := &s.blocks[len(s.blocks)-1]
	b.data = binary.AppendUvarint(b.data, zigzag(c.At-s.last))
	b.data = appendPair(codec.AppendBool(binary.AppendUvarint(b.data, c.Bucket), c.Deleted), c.Pair)
	b.Pairs++
	s.last = c.At
	s.bytes += size
	s.manifest.LongestKey = max(s.manifest.LongestKey, len(c.Key))
}

// zigzag moves the sign into the lowest bit, so that small differences of either sign are short varints.
func zigzag(d Moment) uint64 { return uint64(d<<1) ^ uint64(d>>63) }

func unzigzag(n uint64) Moment { return Moment(n>>1) ^ -Moment(n&1) }

// writeTo writes the segment. It can be repeated.
func (s *segment) writeTo(to io.Writer) error {
	w, err := newWriter(to)
	if err != nil {
		return err
	}
	defer w.close()
	all := Shard{Blocks: uint64(len(s.blocks))}
	var frame []byte
	for i := range s.blocks {
		if frame, err = w.block(&s.blocks[i], s.blocks[i].data, frame); err != nil {
			return err
		}
		all.Pairs += int64(s.blocks[i].Pairs)
	}
	s.manifest.Shards = []Shard{all}
	return w.finish(&s.manifest)
}

// Changes returns the changes in a block of a segment.
func (r *Reader) Changes(b *Block) ([]Change, error) {
	data, err := unpack(r.zstd, b.packed, b.data)
	if err != nil {
		return nil, err
	}
	return decodeChanges(data, b.Pairs)
}

func decodeChanges(data []byte, n uint32) ([]Change, error) {
	const minChangeBytes = 6
	if int64(n)*minChangeBytes > int64(len(data)) {
		return nil, damaged("%d changes in %d bytes", n, len(data))
	}
	d := codec.NewDecoder(data)
	changes := make([]Change, n)
	var at Moment
	for i := range changes {
		at += unzigzag(d.Uvarint())
		changes[i] = Change{At: at, Bucket: d.Uvarint(), Deleted: d.Bool(), Pair: decodePair(d)}
	}
	if err := d.Finish(); err != nil {
		return nil, damaged("the changes of a block: %w", err)
	}
	return changes, nil
}

// expiry returns when a pair expires that had some milliseconds left at a moment.
func expiry(at Moment, left uint64) time.Time {
	if left == 0 {
		return time.Time{}
	}
	return (at + Moment(left)).Time()
}
