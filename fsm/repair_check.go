package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/host/uncached"
	"github.com/manykv/manykv/sharding"
)

// Table is a file with rows of the store. It never changes, and a newer one has a higher number.
type Table struct {
	File  uint64 // the number in the file's name
	Bytes int64  // the size of the parts that are in use
}

// Tables returns the tables that are in use, the oldest first.
func (rp *repairer) Tables() ([]Table, error) {
	return rp.tablesIn(func(region) bool { return true })
}

// tablesIn is like Tables, but returns only those whose region is wanted.
func (rp *repairer) tablesIn(wanted func(region) bool) ([]Table, error) {
	if err := rp.acquire(); err != nil {
		return nil, err
	}
	defer rp.release()
	levels, err := rp.db.SSTables()
	sizes := make(map[uint64]int64) // several virtual tables may share a file
	for _, level := range levels {
		for i := range level {
			if wanted(region{KeyRange: regionOf(&level[i])}) {
				sizes[uint64(level[i].BackingSSTNum)] += int64(level[i].Size)
			}
		}
	}
	tables := make([]Table, 0, len(sizes))
	for file, bytes := range sizes {
		tables = append(tables, Table{File: file, Bytes: bytes})
	}
	slices.SortFunc(tables, func(a, b Table) int { return cmp.Compare(a.File, b.File) })
	return tables, err
}

// CheckTable verifies all blocks of a table, bypassing the caches. If the table is damaged and
// still in use, it marks the replicas with rows in it, and returns the damage. err means that the
// table could not be checked.
//
// It calls pace after each block. pace may wait, because nothing is locked, or return an error to
// end the check.
func (rp *repairer) CheckTable(file uint64, pace func(bytes int64) error) (damage, err error) {
	name := tableName(file)
	path := rp.fs.PathJoin(rp.cfg.Dir, name)
	damage, err = rp.verifyTable(path, fromDisk, pace)
	if damage != nil { // a failure that passes is no damage
		damage, err = rp.verifyTable(path, fromDisk, func(int64) error { return pace(0) })
	}
	if damage == nil {
		return nil, err
	}
	tables, err := rp.Tables()
	if !slices.ContainsFunc(tables, func(t Table) bool { return t.File == file }) {
		return nil, err
	}
	rp.TableDamaged(file, damage)
	return fmt.Errorf("table %s: %w", name, damage), nil
}

// Verify returns nil if the machine's whole state is intact on the disk. A scan alone cannot show
// that, because the caches may have good copies of corrupt blocks. Tables that are written meanwhile
// are not checked. ctx or Close ends it.
func (m *machine) Verify(ctx context.Context) error {
	keyspace := m.currentKeyspace()
	tables, err := m.store.tablesIn(func(r region) bool { return r.touches(m.shard, keyspace) })
	if err != nil {
		return err
	}
	for _, t := range tables {
		_, err := m.store.CheckTable(t.File, func(int64) error { return m.interrupted(ctx) })
		if err := cmp.Or(err, m.Damage()); err != nil {
			return fmt.Errorf("fsm: verifying shard %d: %w", m.shard, err)
		}
	}
	_, err = m.hashNow(ctx, m.scan) // reads the rows as a snapshot would, and waits for no other shard's scan
	return err
}

// VerifyStaged reads the complete staging of a shard from the disk.
func (rp *repairer) VerifyStaged(ctx context.Context, shard sharding.Shard) error {
	st := rp.stagings.staged(shard)
	if st == nil {
		return fmt.Errorf("fsm: shard %d has no complete staging", shard)
	}
	st.mu.Lock()
	paths := slices.Clone(st.tables.Paths)
	st.mu.Unlock()
	for _, path := range paths {
		if err := rp.readTable(ctx, path, fromDisk); err != nil {
			return err
		}
	}
	return nil
}

func tableName(file uint64) string { return fmt.Sprintf("%06d.sst", file) }

// readSource says where the bytes of a table come from.
type readSource int

const (
	fromDisk readSource = iota
	fromPageCache
)

func (rp *repairer) verifyTable(path string, source readSource, pace func(bytes int64) error) (damage, err error) {
	f, err := rp.cfg.FS.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return err, nil
	}
	if err != nil {
		return nil, err
	}
	paced := &pacedTable{File: f, disk: f, pace: pace}
	if source == fromDisk {
		paced.disk = uncached.NewReader(f)
	}
	readable, err := sstable.NewSimpleReadable(pebblefs.CheckedFile(paced))
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	var options pebble.Options
	options.EnsureDefaults()
	options.Filters = map[string]pebble.FilterPolicy{rp.tableOptions.FilterPolicy.Name(): rp.tableOptions.FilterPolicy}
	r, damage := sstable.NewReader(context.Background(), readable, options.MakeReaderOptions())
	if damage == nil {
		damage = verifyBlocks(r)
		err = r.Close()
	} else {
		err = f.Close()
	}
	if paced.interrupted != nil {
		return nil, paced.interrupted
	}
	return damage, err
}

// verifyBlocks reads every block of a table. Pebble's validation skips the value blocks, which hold
// the overwritten values that a snapshot has pinned.
func verifyBlocks(r *sstable.Reader) error {
	if err := r.ValidateBlockChecksums(); err != nil {
		return err
	}
	blocks, err := r.Layout()
	if err != nil {
		return err
	}
	ignore := func(*block.Metadata, []byte) error { return nil }
	for _, handle := range blocks.ValueBlock {
		values, err := r.BlockReader().Read(context.Background(), block.NoReadEnv, nil, handle, blockkind.SSTableValue, ignore)
		if err != nil {
			return err
		}
		values.Release()
	}
	return nil
}

// pacedTable is a table that is being checked.
type pacedTable struct {
	vfs.File
	disk        io.ReaderAt
	pace        func(bytes int64) error
	interrupted error // an error that says nothing about the table
}

func (t *pacedTable) ReadAt(p []byte, at int64) (int, error) {
	n, err := t.disk.ReadAt(p, at)
	if code, ok := errors.AsType[syscall.Errno](err); ok && code != syscall.EIO { // EIO is a bad sector
		t.interrupted = err
	}
	if t.interrupted == nil {
		t.interrupted = t.pace(int64(n))
	}
	return n, cmp.Or(t.interrupted, err)
}

// TableDamaged stops the shards with rows in a file that the caller has found corrupt. It does
// nothing if the store no longer uses the file.
func (rp *repairer) TableDamaged(file uint64, cause error) {
	if rp.acquire() != nil {
		return
	}
	defer rp.release()
	levels, _ := rp.db.SSTables() // it fails only for missing files, with which Pebble does not open
	for _, t := range slices.Concat(levels...) {
		if uint64(t.BackingSSTNum) == file {
			rp.regions.tableCorrupt(fileOf(&t), regionOf(&t), cause)
		}
	}
}

// findCorruptProperties looks for the one kind of corrupt block whose table Pebble does not report.
func (rp *repairer) findCorruptProperties() {
	rp.keyspaces.relocating.RLock() // so that the table is not purged before it is recorded
	defer rp.keyspaces.relocating.RUnlock()
	levels, _ := rp.db.SSTables() // see TableDamaged
	for _, t := range slices.Concat(levels...) {
		first := t.Smallest.UserKey
		_, err := rp.db.SSTables(pebble.WithProperties(), pebble.WithKeyRangeFilter(first, layout.After(first)))
		if IsDamage(err) {
			rp.regions.addRegion(regionOf(&t), fmt.Sprintf("a table is corrupt: %v", err))
		}
	}
}
