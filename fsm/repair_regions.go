package fsm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// regionsFile lists the damaged regions as JSON. It exists only while there are any.
const regionsFile = "DAMAGED"

// region is a range of keys with a corrupt table. It begins and ends where all tables do, so that
// excising it cuts none.
type region struct {
	pebble.KeyRange
	Cause  string
	Tables []string `json:",omitempty"` // the files that have failed; empty if they are unknown
}

// tablePrefix returns the prefix that a key shares with all others in its table.
func tablePrefix(key []byte) []byte {
	n := layout.ShardBytes
	if bytes.HasPrefix(key, layout.ShardPrefix(indexKeyspace)) {
		n += layout.ShardBytes
	}
	return key[:min(n, len(key))]
}

// regionAround widens the bounds of a table to whole prefixes.
func regionAround(first, last []byte, includesLast bool) pebble.KeyRange {
	end := bytes.Clone(tablePrefix(last))
	if includesLast || len(end) < len(last) {
		end = layout.Successor(end)
	}
	return pebble.KeyRange{Start: bytes.Clone(tablePrefix(first)), End: end}
}

func (r region) overlaps(keys pebble.KeyRange) bool { return r.OverlapsKeyRange(bytes.Compare, keys) }

func (r region) equal(other region) bool {
	return bytes.Equal(r.Start, other.Start) && bytes.Equal(r.End, other.End)
}

func (r region) touches(shard, keyspace sharding.Shard) bool {
	return r.overlaps(shardSpan(shard)) || r.overlaps(shardSpan(keyspace)) || r.overlaps(indexSpan(shard))
}

// shardsAmong returns those of the owners that may have rows in the region. An unknown keyspace is
// that of an ancestor, which has a lower number, or one that newKeyspace has chosen.
func (r region) shardsAmong(owners []resident) (shards []sharding.Shard) {
	chosen := pebble.KeyRange{Start: layout.ShardPrefix(firstKeyspace), End: layout.ShardPrefix(unused)}
	for _, o := range owners {
		inherited := pebble.KeyRange{Start: layout.ShardPrefix(1), End: layout.ShardPrefix(o.shard + 1)}
		if r.touches(o.shard, o.Keyspace) || o.keyspaceUnknown() && (r.overlaps(inherited) || r.overlaps(chosen)) {
			shards = append(shards, o.shard)
		}
	}
	return shards
}

// knownDamage is what a store knows about its damage at one moment.
type knownDamage struct {
	regions []region
	// dropped has the damaged shards that Drop was called for, and whose rows are still there. It is
	// not stored: after a restart they are damaged, and are dropped again.
	dropped []sharding.Shard
}

// damage returns ErrDamaged if a shard with its pairs in a keyspace is damaged.
func (k knownDamage) damage(shard, keyspace sharding.Shard) error {
	for _, r := range k.regions {
		if r.touches(shard, keyspace) {
			return damageError(r.Cause)
		}
	}
	if slices.Contains(k.dropped, shard) {
		return damageError("its rows have yet to be removed")
	}
	return nil
}

// overlaps reports whether some of the keys are in a damaged region.
func (k knownDamage) overlaps(keys pebble.KeyRange) bool {
	return slices.ContainsFunc(k.regions, func(r region) bool { return r.overlaps(keys) })
}

// regionSet records the damaged regions of a store.
type regionSet struct {
	*engine

	mu      sync.Mutex                  // held while current and the file change; no lock is taken inside it
	current atomic.Pointer[knownDamage] // replaced, never edited; nil if there is no damage
	// reported has the tables that are corrupt or were purged, each as its file's name and its region's
	// start. An old iterator can still read one after its shards have been rebuilt. mu guards it.
	reported map[[2]string]bool
}

// any reports whether there is any damage.
func (rs *regionSet) any() bool { return rs.current.Load() != nil }

func (rs *regionSet) load() knownDamage {
	if k := rs.current.Load(); k != nil {
		return *k
	}
	return knownDamage{}
}

// editDamage publishes a change, and stores it if it adds or removes regions. Pebble may hold its
// locks. A failure to store it is harmless: after a restart, the damage is found or repaired again.
func (rs *regionSet) editDamage(change func(*knownDamage)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	before := rs.load()
	next := &knownDamage{slices.Clone(before.regions), slices.Clone(before.dropped)}
	change(next)
	if len(next.regions)+len(next.dropped) == 0 {
		rs.current.Store(nil)
	} else {
		rs.current.Store(next)
	}
	if len(next.regions) == len(before.regions) {
		return
	}
	if err := rs.saveRegions(next.regions); err != nil {
		rs.cfg.Logger.Warn("could not store the list of damaged tables", "error", err)
	}
	if rs.ready.Load() {
		rs.background.Go(rs.startFlush) // the Compactor adapts Pebble's options after each flush
	}
}

func (k *knownDamage) add(r region) {
	if i := slices.IndexFunc(k.regions, r.equal); i >= 0 {
		k.regions[i].Tables = slices.Concat(k.regions[i].Tables, r.Tables)
		return
	}
	k.regions = append(k.regions, r)
}

func (rs *regionSet) addRegion(keys pebble.KeyRange, cause string) {
	if !rs.cfg.ReadOnly {
		rs.editDamage(func(k *knownDamage) { k.add(region{KeyRange: keys, Cause: cause}) })
	}
}

// tableCorrupt records a corrupt table. In a read-only store, only the reads of its bad blocks fail,
// so that the rest can be inspected and recovered.
func (rs *regionSet) tableCorrupt(name string, keys pebble.KeyRange, cause error) {
	rs.editDamage(func(k *knownDamage) {
		table := [2]string{name, string(keys.Start)}
		if rs.reported[table] {
			return
		}
		rs.reported[table] = true
		rs.cfg.Logger.Warn("the store is damaged", "table", name, "error", cause.Error())
		if !rs.cfg.ReadOnly {
			k.add(region{keys, fmt.Sprintf("table %s is corrupt: %v", name, cause), []string{name}})
		}
	})
}

// corruptionFound is called by Pebble, before the read that has failed returns.
func (rs *regionSet) corruptionFound(info pebble.DataCorruptionInfo) {
	end := info.Bounds.End
	keys := regionAround(info.Bounds.Start, end.Key, end.IsUpperBoundFor(bytes.Compare, end.Key))
	rs.tableCorrupt(rs.fs.PathBase(info.Path), keys, info.Details)
}

// ignoreTables ignores later reports about the tables that a region has now.
func (rs *regionSet) ignoreTables(r region) error {
	levels, err := rs.db.SSTables(pebble.WithKeyRangeFilter(r.Start, r.End))
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, t := range slices.Concat(levels...) {
		if r.equal(region{KeyRange: regionOf(&t)}) {
			rs.reported[[2]string{fileOf(&t), string(r.Start)}] = true
		}
	}
	return err
}

func fileOf(t *pebble.SSTableInfo) string { return t.BackingSSTNum.String() + ".sst" }

func regionOf(t *pebble.SSTableInfo) pebble.KeyRange {
	return regionAround(t.Smallest.UserKey, t.Largest.UserKey, !t.Largest.IsExclusiveSentinel())
}

func (rs *regionSet) saveRegions(regions []region) error {
	path := rs.fs.PathJoin(rs.cfg.Dir, regionsFile)
	if len(regions) == 0 {
		return errors.Join(rs.fs.RemoveAll(path), rs.syncStoreDir())
	}
	rs.room.AdmitManifest()
	f, err := rs.fs.Create(path+".new", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(regions), f.Sync(), f.Close()); err != nil {
		return err
	}
	return errors.Join(rs.fs.Rename(path+".new", path), rs.syncStoreDir())
}

func (rs *regionSet) syncStoreDir() error {
	dir, err := rs.fs.OpenDir(rs.cfg.Dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// loadRegions reads the list before Pebble is opened.
func (rs *regionSet) loadRegions() error {
	if rs.cfg.ReadOnly {
		return nil
	}
	f, err := rs.fs.Open(rs.fs.PathJoin(rs.cfg.Dir, regionsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var regions []region
	text, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close(), json.Unmarshal(text, &regions)); err != nil {
		return err
	}
	invalid := func(r region) bool { return !r.Valid() || bytes.Compare(r.Start, r.End) >= 0 }
	if len(regions) == 0 || slices.ContainsFunc(regions, invalid) {
		return errors.New("it has no valid ranges of keys")
	}
	rs.current.Store(&knownDamage{regions: regions})
	return nil
}
