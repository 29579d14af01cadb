package fsm

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/sharding"
)

// The pairs and expiries of a shard are in a keyspace: the rows with a certain prefix. A split copies
// none of them: parent and child share the keyspace, and each owns a range of its slots. The keyspace of
// a shard that was never split has the shard's number.

var allSlots = sharding.Range{Last: sharding.Slots - 1}

// ownRows returns the range of a machine's own rows, which are not in a keyspace: all of the
// catalogue's, and those of a data shard with smaller tags than expiries.
func ownRows(shard sharding.Shard) pebble.KeyRange {
	if shard == sharding.Meta {
		return shardSpan(shard)
	}
	return pebble.KeyRange{Start: shardPrefix(shard), End: pebblerow.NumberedKey(shard, tagExpiry)}
}

// keyspaceRows returns the range of the expiries and pairs in a keyspace.
func keyspaceRows(keyspace sharding.Shard) pebble.KeyRange {
	return pebble.KeyRange{Start: pebblerow.NumberedKey(keyspace, tagExpiry), End: shardPrefix(keyspace + 1)}
}

// area is where a shard's pairs and expiries are. It is replaced and never edited.
type area struct {
	keyspace sharding.Shard
	owned    sharding.Range // all slots until the first lead entry
}

// foreign returns the error for a key in a slot that the shard does not own.
func (a *area) foreign(shard sharding.Shard, slot uint16) error {
	return fmt.Errorf("%w: shard %d owns %d to %d, a key is in %d", ErrNotOwner, shard, a.owned.First, a.owned.Last, slot)
}

// pairs returns the range of a bucket's pairs in the area.
func (a *area) pairs(bucket uint64) (start, end []byte) {
	prefix := pebblerow.AppendPrefix(nil, a.keyspace, bucket)
	start = binary.BigEndian.AppendUint64(prefix[:len(prefix):len(prefix)], sharding.FirstHash(a.owned.First))
	if next := a.owned.Next(); next != 0 {
		return start, binary.BigEndian.AppendUint64(prefix, next)
	}
	return start, pebblerow.Successor(prefix)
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
		bucket++
		if bucket == 0 { // no bucket follows
			return nil, false
		}
	}
	start, _ := a.pairs(bucket)
	return start[shardBytes:], false
}

// skipForeign moves an iterator over pairs to the first one that the area owns. It returns false if none is left.
func (a *area) skipForeign(it *pebble.Iterator) bool {
	for it.Valid() {
		next, owned := a.find(it.Key()[shardBytes:])
		if owned || next == nil {
			return owned
		}
		it.SeekGE(append(shardPrefix(a.keyspace), next...))
	}
	return false
}

// owns reports whether a key of a bucket is in the area.
func (a *area) owns(bucket uint64, key []byte) bool {
	return a.owned.Contains(sharding.SlotOf(sharding.Hash(bucket, key)))
}

// Slots returns the slots that the shard owns. Until its first lead entry, it may own any.
func (d *Data) Slots() sharding.Range { return d.area.Load().owned }

// keyspace returns the keyspace of the shard's pairs and expiries.
func (d *Data) keyspace() sharding.Shard { return d.area.Load().keyspace }

// own gives the shard its slots, or fewer. It is called before the batch is committed: a reader
// opens its state first and checks the slots afterwards, so it never mistakes a pair that another
// shard has written since for its own.
func (d *Data) own(r sharding.Range) {
	d.rec.owns, d.rec.owned = true, r
	d.area.Store(&area{keyspace: d.keyspace(), owned: r})
	d.reviewIndexes()
}

// readArea returns the area of a shard with the given record.
func readArea(from pebble.Reader, shard sharding.Shard, rec *record) (*area, error) {
	a := &area{keyspace: shard, owned: rec.slots()}
	b, err := pebblerow.Get(from, localKey(shard, localKeyspace))
	if err != nil || b == nil {
		return a, err
	}
	r, err := decodeResidence(b)
	if err != nil {
		return nil, fmt.Errorf("fsm: shard %d: %w", shard, err)
	}
	a.keyspace = r.keyspace
	return a, nil
}

// locate finds the shard's area after its rows were replaced. An error stops the store, because readers would
// look for pairs in the wrong keyspace, and take them for missing.
func (d *Data) locate() error {
	var a *area
	rec, err := readRecord(d.store.db, d.shard)
	if err == nil {
		a, err = readArea(d.store.db, d.shard, &rec)
	}
	if err != nil {
		return d.broken(err)
	}
	d.area.Store(a)
	return nil
}
