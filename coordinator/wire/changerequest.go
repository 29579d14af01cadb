package wire

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// A ChangeRequest asks for a ChangePage. Some of its fields travel in BackupRequest.From:
//
//	skip u32 · last u64 · keys of u64, unless it is 0
type ChangeRequest struct {
	Shard    sharding.Shard // the shard; the values in the meta group's changes are Undo records
	After    uint64         // the index after which the changes begin, or FromNow
	Skip     uint32         // the Partial of the previous page
	MaxBytes int            // the size at which the page ends
	// Last, unless it is 0, is the index at which the page ends. Any replica then serves the request,
	// and leaves the page's Term and Now empty.
	Last uint64
	// KeysOf, unless it is 0, is the ID of a bucket. The page then only names the keys that have changed in that bucket.
	KeysOf uint64
}

// Request returns the request as it is sent.
func (c ChangeRequest) Request() BackupRequest {
	from := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, c.Skip), c.Last)
	if c.KeysOf != 0 {
		from = binary.BigEndian.AppendUint64(from, c.KeysOf)
	}
	r := BackupRequest{Op: BackupChanges, Shard: c.Shard, Scan: c.After, From: string(from), Most: c.MaxBytes}
	if c.Shard == sharding.Meta {
		r.Op = BackupUndo
	}
	return r
}

// ChangeRequestOf is the inverse of ChangeRequest.Request.
func ChangeRequestOf(r *BackupRequest) (ChangeRequest, error) {
	c := ChangeRequest{Shard: r.Shard, After: r.Scan, MaxBytes: r.Most}
	d := codec.NewDecoder([]byte(r.From))
	if d.Left() > 0 {
		c.Skip, c.Last = d.U32(), d.U64()
	}
	if d.Left() > 0 {
		c.KeysOf = d.U64()
		if c.KeysOf == 0 {
			d.Fail("the keys of bucket 0, want none")
		}
	}
	return c, d.Finish()
}

// A KeepRequest asks a node to keep the changes that an archive lacks. BackupRequest.From has
//
//	n × (shard u32 · index u64)
type KeepRequest struct {
	Archive uint64                    // a number that tells the cluster's archives apart
	Stored  map[sharding.Shard]uint64 // the index up to which the archive has each shard
}

// Request returns the request as it is sent to a node.
func (k KeepRequest) Request(node sharding.NodeID) BackupRequest {
	var from []byte
	for _, shard := range slices.Sorted(maps.Keys(k.Stored)) {
		from = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(from, uint32(shard)), k.Stored[shard])
	}
	return BackupRequest{Op: BackupKeep, Node: node, Scan: k.Archive, From: string(from)}
}

// KeepRequestOf is the inverse of KeepRequest.Request.
func KeepRequestOf(r *BackupRequest) (KeepRequest, error) {
	k := KeepRequest{Archive: r.Scan, Stored: make(map[sharding.Shard]uint64)}
	d := codec.NewDecoder([]byte(r.From))
	for d.Left() > 0 && d.Err() == nil {
		shard := sharding.Shard(d.U32())
		if shard > sharding.ShardLimit {
			d.Fail("shard %d, want at most %d", shard, sharding.ShardLimit)
		}
		k.Stored[shard] = d.U64()
	}
	return k, d.Finish()
}

// TermClock is the shard time by the clock of a term. That clock keeps running after the term ends.
type TermClock struct {
	Shard     sharding.Shard
	Term, Now uint64
}

// TermClocks has, for each shard that a node has led, the clock of the last such term. It is the Pairs
// of the answer to BackupKeep, whose Index is the epoch of the node's map:
//
//	n × (shard u32 · term u64 · now u64)
type TermClocks struct {
	Clocks []TermClock
	// Sent and Received enclose the request, by the caller's clock. They are not transmitted.
	Sent, Received time.Time
}

// Append appends the encoding of the clocks.
func (t *TermClocks) Append(dst []byte) []byte {
	for _, c := range t.Clocks {
		dst = binary.BigEndian.AppendUint32(dst, uint32(c.Shard))
		dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, c.Term), c.Now)
	}
	return dst
}

// DecodeTermClocks reads what TermClocks.Append has encoded.
func DecodeTermClocks(b []byte) (*TermClocks, error) {
	t, d := &TermClocks{}, codec.NewDecoder(b)
	for d.Left() > 0 && d.Err() == nil {
		t.Clocks = append(t.Clocks, TermClock{Shard: sharding.Shard(d.U32()), Term: d.U64(), Now: d.U64()})
	}
	return t, d.Finish()
}

// Undo is a bucket or a user as it was before an entry of the meta group. fsm/catalogue/undo.go has
// the encoding.
type Undo struct {
	Index    uint64        // the entry that made the change
	Revision uint64        // the catalogue's revision before the entry
	Existed  bool          // whether the bucket or user existed; otherwise only its name is set
	Bucket   *StoredBucket // the bucket, or nil if a user changed
	User     *StoredUser   // the user, or nil if a bucket changed
}

// DecodeUndo reads the value of a change of the meta group.
func DecodeUndo(b []byte) (Undo, error) {
	d := codec.NewDecoder(b)
	u := Undo{Index: d.U64(), Revision: d.U64()}
	isUser, name := d.Bool(), d.String()
	u.Existed = d.Bool()
	switch {
	case isUser && u.Existed:
		u.User = &StoredUser{Name: name, Digest: slices.Clone(d.Bytes()), Grants: d.Grants()}
	case isUser:
		u.User = &StoredUser{Name: name}
	case u.Existed:
		u.Bucket = &StoredBucket{Name: name, ID: d.U64(), Ordered: d.Bool(), Quota: int64(d.U64())}
	default:
		u.Bucket = &StoredBucket{Name: name}
	}
	return u, d.Finish()
}
