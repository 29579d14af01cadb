package wire

import (
	"encoding/binary"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// A ChangePage has the next changes of all buckets in a shard. It is the Pairs of the answer to BackupChanges:
//
//	cluster u64 · term u64 · now u64 · after time u64 · next u64 · next time u64 · gone u8 · complete u8 ·
//	count varint · count × (shard u32 · first slot u16 · last slot u16 · born u64) · changes
//	change  term varint · time varint · deleted u8 · pair, as in a scan
//
// Its times are shard times, in milliseconds.
type ChangePage struct {
	Cluster   uint64
	Term, Now uint64 // the leader's term, and its shard time while it served the request
	AfterTime uint64 // the time at the requested position; another history has another one
	Next      uint64 // the position after the changes
	NextTime  uint64 // the time at that position
	Gone      bool   // changes before Next are missing, and the page has none
	Complete  bool   // Next includes every write that was acknowledged before the request
	Children  []Child
	Changes   []byte // whole log entries, apart from Partial and ChangeRequest.Skip; see ShardChanges

	// These two travel in BackupAnswer.Scan and Gone.
	Partial   uint32 // the number of events sent so far of an entry after Next that exceeds a page
	Restarted bool   // set with Gone if the replica has started or installed a snapshot since the changes

	// Sent and Received enclose the request that was served, by the caller's clock. They are not transmitted.
	Sent, Received time.Time
}

// Child is a shard that was split off at or before ChangePage.Next. Its changes after Born are its own. A page
// with changes does not continue beyond a split.
type Child struct {
	Shard sharding.Shard
	Slots sharding.Range // the slots with which it began
	Born  uint64
}

// ShardChange sets or deletes a pair. Left counts from Time.
type ShardChange struct {
	Term    uint64 // the term by whose clock Time was measured; 0 if Time is only that of an earlier entry
	Time    uint64 // when the leader appended the entry
	Deleted bool
	ScannedPair
}

// Append appends the change to ChangePage.Changes.
func (c *ShardChange) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, c.Term), c.Time)
	return c.ScannedPair.Append(codec.AppendBool(dst, c.Deleted))
}

// ShardChanges appends the decoded changes of a page to dst. They share the page's memory.
func ShardChanges(dst []ShardChange, b []byte) ([]ShardChange, error) {
	d := codec.NewDecoder(b)
	for d.Left() > 0 && d.Err() == nil {
		dst = append(dst, ShardChange{Term: d.Uvarint(), Time: d.Uvarint(), Deleted: d.Bool(), ScannedPair: decodeScannedPair(d)})
	}
	return dst, d.Finish()
}

// Append appends the page's encoding.
func (p *ChangePage) Append(dst []byte) []byte {
	for _, n := range [...]uint64{p.Cluster, p.Term, p.Now, p.AfterTime, p.Next, p.NextTime} {
		dst = binary.BigEndian.AppendUint64(dst, n)
	}
	dst = codec.AppendBool(codec.AppendBool(dst, p.Gone), p.Complete)
	dst = binary.AppendUvarint(dst, uint64(len(p.Children)))
	for _, c := range p.Children {
		dst = binary.BigEndian.AppendUint32(dst, uint32(c.Shard))
		dst = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(dst, c.Slots.First), c.Slots.Last)
		dst = binary.BigEndian.AppendUint64(dst, c.Born)
	}
	return append(dst, p.Changes...)
}

// Answer returns the answer with the page, which it encodes into a buffer.
func (p *ChangePage) Answer(buffer []byte) *BackupAnswer {
	return &BackupAnswer{Pairs: p.Append(buffer), Scan: uint64(p.Partial), Gone: p.Restarted}
}

// ChangePageOf is the inverse of ChangePage.Answer.
func ChangePageOf(a *BackupAnswer) (*ChangePage, error) {
	p, err := decodeChangePage(a.Pairs)
	p.Partial, p.Restarted = uint32(a.Scan), a.Gone
	return p, err
}

// decodeChangePage reads a page. It shares the memory of b.
func decodeChangePage(b []byte) (*ChangePage, error) {
	d := codec.NewDecoder(b)
	p := &ChangePage{
		Cluster: d.U64(), Term: d.U64(), Now: d.U64(), AfterTime: d.U64(), Next: d.U64(), NextTime: d.U64(),
		Gone: d.Bool(), Complete: d.Bool(),
	}
	for range d.Count(16) {
		c := Child{Shard: sharding.Shard(d.U32()), Slots: sharding.Range{First: d.U16(), Last: d.U16()}, Born: d.U64()}
		if c.Slots.First == 0 || c.Slots.First > c.Slots.Last || c.Slots.Last >= sharding.Slots {
			d.Fail("a child with the slots %d to %d", c.Slots.First, c.Slots.Last)
		}
		p.Children = append(p.Children, c)
	}
	p.Changes = d.Rest()
	return p, d.Finish()
}
