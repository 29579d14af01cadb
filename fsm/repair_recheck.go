package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/manykv/manykv/internal/host/uncached"
	"github.com/manykv/manykv/sharding"
)

// A failed read proves nothing about the next one: network storage fails over, and a compaction may
// replace a corrupt table from cached blocks. So a region stays damaged only while a table that
// failed is in use and fails again.

// Recheck reads the tables that have stopped a shard again. It returns nil if the stored state is
// readable, durable and has applied minIndex; Revive may then follow. The error is ErrDamaged if the
// damage remains, and also syscall.EIO if the disk has refused to read a table.
func (rp *repairer) Recheck(ctx context.Context, shard sharding.Shard, minIndex uint64) error {
	regions, err := rp.regionsOf(shard)
	if err != nil {
		return err
	}
	for _, r := range regions {
		if err := rp.recheckRegion(ctx, r); err != nil {
			return err
		}
	}
	if left, err := rp.regionsOf(shard); err != nil || len(left) > 0 {
		return cmp.Or(err, errMoreDamage)
	}
	return rp.flushIfApplied(shard, minIndex)
}

func (rp *repairer) flushIfApplied(shard sharding.Shard, minIndex uint64) error {
	if err := rp.acquire(); err != nil {
		return err
	}
	defer rp.release()
	if err := rp.registry.drainShard(shard); err != nil {
		return err
	}
	rec, err := readRecord(rp.db, shard)
	if IsDamage(err) {
		return errMoreDamage
	}
	if err := cmp.Or(err, rp.regions.storedDamage(shard), checkApplied(rec.Index, minIndex)); err != nil {
		return err
	}
	return rp.flusher.sharedFlush(shard)
}

// errMoreDamage is not ErrDamaged, because nothing has failed twice.
var errMoreDamage = errors.New("another table has failed meanwhile")

// regionsOf returns the damaged regions in which a shard may have rows.
func (rp *repairer) regionsOf(shard sharding.Shard) ([]region, error) {
	if err := rp.acquire(); err != nil {
		return nil, err
	}
	defer rp.release()
	keyspace := rp.storedKeyspace(shard)
	others := func(r region) bool { return !r.touches(shard, keyspace) }
	return slices.DeleteFunc(slices.Clone(rp.regions.load().regions), others), nil
}

func (rp *repairer) recheckRegion(ctx context.Context, r region) error {
	tables, err := rp.tablesIn(func(table region) bool { return r.overlaps(table.KeyRange) })
	if err != nil {
		return err
	}
	var intact []string
	for _, t := range tables {
		name := tableName(t.File)
		if len(r.Tables) > 0 && !slices.Contains(r.Tables, name) {
			continue
		}
		// Pebble reads through the page cache, which may have a bad copy of a good block.
		for _, source := range []readSource{fromDisk, fromPageCache} {
			if err := rp.readTable(ctx, rp.fs.PathJoin(rp.cfg.Dir, name), source); err != nil {
				return err
			}
		}
		intact = append(intact, name)
	}
	return rp.clearRegion(r, intact)
}

// ReadsSomeTable reports whether the disk can read the start of any table. That tells a bad sector
// from an outage of the whole disk.
func (rp *repairer) ReadsSomeTable() bool {
	tables, _ := rp.Tables() // a closed store reads none
	return slices.ContainsFunc(tables, func(t Table) bool {
		f, err := rp.cfg.FS.Open(rp.fs.PathJoin(rp.cfg.Dir, tableName(t.File)))
		if err != nil {
			return false
		}
		_, err = uncached.NewReader(f).ReadAt(make([]byte, 1), 0)
		return errors.Join(err, f.Close()) == nil
	})
}

// readTable verifies a table at full speed. Damage is returned as ErrDamaged, which wraps the cause.
func (rp *repairer) readTable(ctx context.Context, path string, source readSource) error {
	damage, err := rp.verifyTable(path, source, func(int64) error { return cmp.Or(ctx.Err(), context.Cause(rp.done)) })
	if damage != nil {
		return fmt.Errorf("%w: table %s: %w", ErrDamaged, rp.fs.PathBase(path), damage)
	}
	return err
}

// clearRegion removes a region from the record, unless more of its tables have failed meanwhile.
func (rp *repairer) clearRegion(r region, intact []string) error {
	if err := rp.acquire(); err != nil {
		return err
	}
	defer rp.release()
	rp.keyspaces.relocating.Lock()
	defer rp.keyspaces.relocating.Unlock()
	// Machines notice a region lazily. They must stop now, because a reader may have missed rows.
	for shard := range sharding.Shard(sharding.ShardLimit + 1) {
		if st := rp.registry.machineOf(shard); st != nil {
			_ = st.Damage()
		}
	}
	rp.regions.editDamage(func(k *knownDamage) {
		i := slices.IndexFunc(k.regions, r.equal)
		if i < 0 || !slices.Equal(k.regions[i].Tables, r.Tables) {
			return
		}
		k.regions = slices.Delete(k.regions, i, i+1)
		for _, name := range intact {
			delete(rp.regions.reported, [2]string{name, string(r.Start)})
		}
	})
	if rp.regions.any() {
		return nil
	}
	return unlessDamage(rp.keyspaces.tidyAll()) // the damage may have interrupted or postponed that
}

// Revive replaces a stopped machine with one that has the stored state, as a restart would. The
// machine must not be applying.
//
// The old machine of a data shard stays stopped for the readers that still use it, and Data returns
// a new one. The catalogue is reloaded in place.
func (rp *repairer) Revive(shard sharding.Shard) error {
	if err := rp.acquire(); err != nil {
		return err
	}
	defer rp.release()
	st := rp.registry.machineOf(shard)
	if st == nil || st.Damage() == nil {
		return nil
	}
	if c, ok := st.(*Catalogue); ok {
		return c.revive()
	}
	d := rp.registry.opened(shard)
	d.dropped.Store(true)
	if err := d.drain(); err != nil {
		return err
	}
	if err := rp.rewriter.finishStoredEntry(shard); err != nil {
		return unlessDamage(err) // the stopped machine stays
	}
	d.memory.BeginReplace()
	rp.registry.forgetData(shard)
	return nil
}

// revive lets readers in only when the catalogue's state is loaded.
func (c *Catalogue) revive() error {
	if err := c.load(); err != nil {
		return unlessDamage(err)
	}
	c.damage.Store(nil)
	return nil
}
