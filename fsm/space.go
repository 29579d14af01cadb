package fsm

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// The pairs and expiries of a shard are in a space: the rows with a certain prefix. A split copies
// none of them: parent and child share the space, and each owns a range of its slots. The space of
// a shard that was never split has the shard's number.

var allSlots = sharding.Range{Last: sharding.Slots - 1}

// ownRows returns the range of a machine's own rows, which are not in a space: all of the
// catalogue's, and those of a data shard with smaller tags than expiries.
func ownRows(shard sharding.Shard) pebble.KeyRange {
	if shard == sharding.Meta {
		return shardSpan(shard)
	}
	return pebble.KeyRange{Start: shardPrefix(shard), End: numberedKey(shard, tagExpiry)}
}

// spaceRows returns the range of the expiries and pairs in a space.
func spaceRows(space sharding.Shard) pebble.KeyRange {
	return pebble.KeyRange{Start: numberedKey(space, tagExpiry), End: shardPrefix(space + 1)}
}

// area is where a shard's pairs and expiries are. It is replaced and never edited.
type area struct {
	space sharding.Shard
	owned sharding.Range // all slots until the first lead entry
}

// foreign returns the error for a key in a slot that the shard does not own.
func (a *area) foreign(shard sharding.Shard, slot uint16) error {
	return fmt.Errorf("%w: shard %d owns %d to %d, a key is in %d", ErrNotOwner, shard, a.owned.First, a.owned.Last, slot)
}

// pairs returns the range of a bucket's pairs in the area.
func (a *area) pairs(bucket uint64) (start, end []byte) {
	prefix := appendBucketPrefix(nil, a.space, bucket)
	start = binary.BigEndian.AppendUint64(prefix[:len(prefix):len(prefix)], sharding.FirstHash(a.owned.First))
	if next := a.owned.Next(); next != 0 {
		return start, binary.BigEndian.AppendUint64(prefix, next)
	}
	return start, successor(prefix)
}

// find reports whether a row, whose key is given without its prefix, belongs to the state of the
// area's shard. If a pair does not, next is where the next one that does may be.
func (a *area) find(key []byte) (next []byte, owned bool) {
	if len(key) < rowBytes-shardBytes {
		return nil, true // malformed, as whoever reads it will notice
	}
	const filed = expiryKeyBytes - shardBytes
	bucket := binary.BigEndian.Uint64(key)
	switch {
	case bucket == 0 && key[8] == tagRecord:
		return nil, string(key) == recordKey
	case bucket == 0 && key[8] == tagExpiry && len(key) >= filed:
		return nil, a.owns(binary.BigEndian.Uint64(key[filed-8:]), key[filed:])
	case bucket == 0 || len(key) < placeBytes:
		return nil, true
	}
	switch slot := sharding.SlotOf(binary.BigEndian.Uint64(key[8:])); {
	case a.owned.Contains(slot):
		return nil, true
	case slot > a.owned.Last:
		if bucket++; bucket == 0 { // no bucket follows
			return nil, false
		}
	}
	start, _ := a.pairs(bucket)
	return start[shardBytes:], false
}

// owns reports whether a key of a bucket is in the area.
func (a *area) owns(bucket uint64, key []byte) bool {
	return a.owned.Contains(sharding.SlotOf(sharding.Hash(bucket, key)))
}

// Slots returns the slots that the shard owns. Until its first lead entry, it may own any.
func (d *Data) Slots() sharding.Range { return d.area.Load().owned }

// space returns the space of the shard's pairs and expiries.
func (d *Data) space() sharding.Shard { return d.area.Load().space }

// own gives the shard its slots, or fewer. It is called before the batch is committed: a reader
// opens its state first and checks the slots afterwards, so it never mistakes a pair that another
// shard has written since for its own.
func (d *Data) own(r sharding.Range) {
	d.rec.owns, d.rec.owned = true, r
	d.area.Store(&area{space: d.space(), owned: r})
	d.reviewIndexes()
}

// readArea returns the area of a shard with the given record.
func readArea(from pebble.Reader, shard sharding.Shard, rec *record) (*area, error) {
	a := &area{space: shard, owned: rec.slots()}
	b, err := row(from, localKey(shard, localSpace))
	if err != nil || b == nil {
		return a, err
	}
	r, err := decodeResidence(b)
	if err != nil {
		return nil, fmt.Errorf("fsm: shard %d: %w", shard, err)
	}
	a.space = r.space
	return a, nil
}

// locate finds the shard's area after its rows were replaced.
func (d *Data) locate() error {
	rec, err := readRecord(d.store.db, d.shard)
	if err != nil {
		return err
	}
	a, err := readArea(d.store.db, d.shard, &rec)
	d.area.Store(a)
	return err
}

// maxChildPieces limits the pieces that a split copies.
const maxChildPieces = 16 << 20

// childRefusal returns why the shard cannot split now, or nil.
func (d *Data) childRefusal(slots sharding.Range) error {
	pieces := uint64(0)
	for _, s := range d.sessions.of {
		for i := range s.calls {
			if s.calls[i].hasPieceIn(slots) {
				pieces += s.calls[i].pieceBytes
			}
		}
	}
	if pieces > maxChildPieces {
		return fmt.Errorf("%w: unfinished values have %d bytes, a split copies at most %d", kv.ErrBusy, pieces, maxChildPieces)
	}
	return nil
}

// hasPieceIn reports whether the call has stored pieces of a value whose key is in some slots.
func (c *call) hasPieceIn(slots sharding.Range) bool {
	return c.pieceBytes > 0 && slots.Contains(sharding.SlotOf(c.hash))
}

// childRows adds the rows with which a shard begins that gets some of this shard's slots: the
// record, at the position and time of the current entry; the space, which both shards share; the
// dropped and ordered buckets; the sessions, because the child must know which entries were processed; and the
// pieces of unfinished values of its keys. The batch must be indexed, so that it is written to
// Pebble and not to this shard's buffer. The caller then reduces this shard's slots with own.
func (d *Data) childRows(b *rowBatch, child sharding.Shard, slots sharding.Range) error {
	rec := record{Position: Position{Index: d.rec.Index, Term: 1}, time: d.rec.time, owns: true, owned: slots}
	if seededbug.On(seededbug.InheritedLeadTerm) {
		rec.LeadTerm = d.rec.LeadTerm
	}
	if err := b.Set(rowKey(child, tagRecord, ""), rec.append(nil), nil); err != nil {
		return err
	}
	if err := b.Set(localKey(child, localSpace), residence{space: d.space()}.append(nil), nil); err != nil {
		return err
	}
	for _, id := range *d.droppedIDs.Load() {
		if err := b.Set(numberedKey(child, tagDropped, id), nil, nil); err != nil {
			return err
		}
	}
	for _, o := range *d.nextOrders {
		if err := o.put(b, child); err != nil {
			return err
		}
	}
	if seededbug.On(seededbug.NoChildSessions) {
		return nil
	}
	return d.childSessions(b, child, slots)
}

// childSessions copies the sessions. All writes of the shard wait for it, and there can be 65,536: so it
// allocates nothing for each, and sorts them, since Pebble inserts sorted rows much faster.
func (d *Data) childSessions(b *rowBatch, child sharding.Shard, slots sharding.Range) error {
	clients := slices.AppendSeq(make([]uint64, 0, len(d.sessions.of)), maps.Keys(d.sessions.of))
	slices.Sort(clients)
	b.rows = slices.Grow(b.rows, len(clients)+1)
	var copied session
	var row []byte
	key := numberedKey(child, tagSession, 0)
	for _, client := range clients {
		s := d.sessions.of[client]
		copied = session{client: client, last: s.last, index: s.index, acked: s.acked, calls: append(copied.calls[:0], s.calls...)}
		if err := d.inheritCalls(b, child, &copied, slots); err != nil {
			return err
		}
		binary.BigEndian.PutUint64(key[rowBytes:], client)
		row = copied.append(row[:0])
		if err := b.Set(key, row, nil); err != nil {
			return err
		}
	}
	return nil
}

// inheritCalls makes the calls in a copy of a session those of the child, and copies the pieces that it owns.
func (d *Data) inheritCalls(b *rowBatch, child sharding.Shard, s *session, slots sharding.Range) error {
	for i := range s.calls {
		c := &s.calls[i]
		if !seededbug.On(seededbug.CountToldTwice) {
			c.inherited = c.next
		}
		if !c.hasPieceIn(slots) {
			c.pieceBytes, c.hash = 0, 0
			continue
		}
		for offset := uint64(0); offset < c.pieceBytes; {
			part, err := d.readPiece(b, s.client, c, offset)
			if err != nil {
				return err
			}
			if err := b.Set(numberedKey(child, tagPiece, s.client, c.seq, offset), part, nil); err != nil {
				return err
			}
			offset += uint64(len(part))
		}
	}
	return nil
}
