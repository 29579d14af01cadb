package fsm

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// This file removes damaged shards without reading their rows; see repair_damage.go. The regions stay on
// record until the last step, so after a crash each shard is still damaged, or has no own rows.
//
// The row that names a shard's keyspace may be unreadable, so its pairs are found as those that nobody
// owns. Until then they do no harm: see findKeyspace and reserveKeyspaces.

// removeDamaged is remove for a damaged shard. Its rows stay while another shard needs their region.
func (s *Store) removeDamaged(shard sharding.Shard) error {
	s.editDamage(func(k *knownDamage) {
		if !slices.Contains(k.dropped, shard) {
			k.dropped = append(k.dropped, shard)
		}
	})
	if err := s.sharedFlush(allShards); err != nil { // the caller drops a log, on which a new child may depend
		return err
	}
	return s.purgeDamaged()
}

// PurgeDamaged removes the corrupt tables in which no shard has rows. Drop removes the others.
func (s *Store) PurgeDamaged() error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	return s.purgeDamaged()
}

func (s *Store) purgeDamaged() error {
	s.relocating.Lock()
	defer s.relocating.Unlock()
	known := s.regions.load() // first, so that a shard that arrives later finds itself damaged
	owners, err := s.owners()
	if err != nil {
		return err
	}
	gone := known.dropped
	for _, r := range known.regions {
		if shards := r.shardsAmong(owners); len(without(shards, known.dropped)) > 0 {
			gone = without(gone, shards)
		}
	}
	unneeded := slices.DeleteFunc(slices.Clone(known.regions), func(r region) bool {
		return len(without(r.shardsAmong(owners), gone)) > 0 // a shard that keeps its record keeps all rows
	})
	if len(unneeded)+len(gone) == 0 {
		return nil
	}
	if err := s.erase(gone, unneeded); err != nil {
		return unlessDamage(err) // the next call knows the new region, too
	}
	s.editDamage(func(k *knownDamage) {
		k.regions = slices.DeleteFunc(k.regions, func(r region) bool { return slices.ContainsFunc(unneeded, r.equal) })
		k.dropped = without(k.dropped, gone)
	})
	return nil
}

// unlessDamage returns err, or nil for damage, which stops only the shards that it touches.
func unlessDamage(err error) error {
	if IsDamage(err) {
		return nil
	}
	return err
}

// owners returns the residents, completed by what the open machines know.
func (s *Store) owners() ([]resident, error) {
	all, err := s.residents()
	for _, d := range s.machinesOfData() {
		open := resident{shard: d.shard, Residence: layout.Residence{Keyspace: d.keyspace()}}
		switch i := slices.IndexFunc(all, func(r resident) bool { return r.shard == d.shard }); {
		case i < 0:
			all = append(all, open)
		case all[i].record == nil && open.Keyspace != unused:
			all[i] = open
		}
	}
	return slices.DeleteFunc(all, func(r resident) bool { return !r.present() && s.opened(r.shard) == nil }), err
}

// erase durably removes shards and regions.
func (s *Store) erase(shards []sharding.Shard, regions []region) error {
	for _, r := range regions {
		if err := s.ignoreTables(r); err != nil {
			return err
		}
	}
	b := s.db.NewBatch()
	for _, shard := range shards {
		for _, rows := range []pebble.KeyRange{ownRows(shard), indexSpan(shard)} {
			if err := b.DeleteRange(rows.Start, rows.End, nil); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(s.commitTo(b), s.sharedFlush(allShards)); err != nil {
		return err
	}
	for _, r := range regions {
		s.room.AdmitManifest()
		if err := s.db.Excise(context.Background(), r.KeyRange); err != nil {
			return err
		}
	}
	if err := s.tidyAll(); err != nil {
		return err
	}
	return s.sharedFlush(allShards)
}

// tidyAll removes the pairs that no shard owns from all keyspaces. The caller holds relocating.
func (s *Store) tidyAll() error {
	keyspaces, err := s.storedKeyspaces()
	if err != nil {
		return err
	}
	// A new shard may take an empty keyspace at any moment, so these are excluded before looking for owners.
	keyspaces = slices.DeleteFunc(keyspaces, s.keyspaceIsEmpty)
	all, err := s.residents()
	if err != nil {
		return err
	}
	for _, keyspace := range keyspaces {
		if d := s.opened(keyspace); d != nil && !d.dropped.Load() && d.keyspace() == keyspace && len(d.Children()) == 0 {
			continue // it was never shared
		}
		if err := unlessDamage(s.tidy(keyspace, all)); err != nil {
			return err
		}
	}
	return nil
}

// storedKeyspaces returns the keyspaces in which tables begin or end, sorted.
func (s *Store) storedKeyspaces() (keyspaces []sharding.Shard, err error) {
	levels, err := s.db.SSTables()
	for _, t := range slices.Concat(levels...) {
		for _, key := range [][]byte{t.Smallest.UserKey, t.Largest.UserKey} {
			if len(key) > layout.ShardBytes {
				keyspaces = append(keyspaces, sharding.Shard(binary.BigEndian.Uint32(key)))
			}
		}
	}
	slices.Sort(keyspaces)
	return without(slices.Compact(keyspaces), []sharding.Shard{sharding.Meta, indexKeyspace}), err
}

// keyspaceIsEmpty reports whether a keyspace certainly has no pairs and expiries.
func (s *Store) keyspaceIsEmpty(keyspace sharding.Shard) bool {
	rows := keyspaceRows(keyspace)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: rows.Start, UpperBound: rows.End})
	if err != nil {
		return false
	}
	some := it.First()
	return it.Close() == nil && !some
}

// reserveKeyspaces keeps newKeyspace from choosing a keyspace that has rows, but no known owner.
func (s *Store) reserveKeyspaces() error {
	keyspaces, err := s.storedKeyspaces()
	if len(keyspaces) > 0 {
		s.lastKeyspace.Store(max(s.lastKeyspace.Load(), uint32(keyspaces[len(keyspaces)-1])))
	}
	return err
}
