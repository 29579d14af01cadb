package fsm

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/sharding"
)

// The pairs and expiries of a shard are in a keyspace: the rows with a certain prefix. A split copies
// none of them: parent and child share the keyspace, and each owns a range of its slots. The keyspace of
// a shard that was never split has the shard's number.

// ownRows returns the range of a machine's own rows, which are not in a keyspace: all of the
// catalogue's, and those of a data shard with smaller tags than expiries.
func ownRows(shard sharding.Shard) pebble.KeyRange {
	if shard == sharding.Meta {
		return shardSpan(shard)
	}
	return pebble.KeyRange{Start: layout.ShardPrefix(shard), End: layout.NumberedKey(shard, layout.TagExpiry)}
}

// keyspaceRows returns the range of the expiries and pairs in a keyspace.
func keyspaceRows(keyspace sharding.Shard) pebble.KeyRange {
	return pebble.KeyRange{Start: layout.NumberedKey(keyspace, layout.TagExpiry), End: layout.ShardPrefix(keyspace + 1)}
}

// skipForeign moves an iterator over pairs to the first one that the area owns. It returns false if none is left.
func skipForeign(a *layout.Area, it *pebble.Iterator) bool {
	for it.Valid() {
		next, owned := a.Find(it.Key()[layout.ShardBytes:])
		if owned || next == nil {
			return owned
		}
		it.SeekGE(append(layout.ShardPrefix(a.Keyspace), next...))
	}
	return false
}

// Slots returns the slots that the shard owns. Until its first lead entry, it may own any.
func (d *Data) Slots() sharding.Range { return d.state.Area().Owned }

// keyspace returns the keyspace of the shard's pairs and expiries.
func (d *Data) keyspace() sharding.Shard { return d.state.Area().Keyspace }

// readArea returns the area of a shard with the given record.
func readArea(from pebble.Reader, shard sharding.Shard, rec *layout.Record) (*layout.Area, error) {
	a := &layout.Area{Keyspace: shard, Owned: rec.Slots()}
	b, err := pebblerow.Get(from, layout.LocalKey(shard, layout.LocalKeyspace))
	if err != nil || b == nil {
		return a, err
	}
	r, err := layout.DecodeResidence(b)
	if err != nil {
		return nil, fmt.Errorf("fsm: shard %d: %w", shard, err)
	}
	a.Keyspace = r.Keyspace
	return a, nil
}

// locate finds the shard's area after its rows were replaced. An error stops the store, because readers would
// look for pairs in the wrong keyspace, and take them for missing.
func (d *Data) locate() error {
	var a *layout.Area
	rec, err := readRecord(d.store.db, d.shard)
	if err == nil {
		a, err = readArea(d.store.db, d.shard, &rec)
	}
	if err != nil {
		return d.broken(err)
	}
	d.state.Relocate(a)
	return nil
}

// expiriesFrom returns iterator bounds for the expiries in an area's keyspace that are due at a time or later.
func expiriesFrom(a *layout.Area, due uint64) *pebble.IterOptions {
	start, end := a.Expiries(due)
	return &pebble.IterOptions{LowerBound: start, UpperBound: end}
}
