package salvage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/wait"
)

const (
	// readErrorPause is how long a read error must last to count as damage: longer than a usual failover of network storage.
	readErrorPause = 10 * time.Second
	// maxRereads is how often damaged files are read again before Open gives up on getting the same result twice.
	maxRereads = 4
)

// errUnstable means that the damage may be a passing fault.
var errUnstable = errors.New("the damage changes from one read to the next: try again, or copy the directory to another disk")

// Config says how to read the files of a store.
type Config struct {
	FS      vfs.FS
	Dir     string
	Options sstable.ReaderOptions
	Cache   *pebble.Cache
}

// Tables has the tables with the rows in a range of keys. It keeps no files open.
type Tables struct {
	cfg    Config
	tables []table            // the newest one first
	files  map[string]*damage // by name
}

// table is the part of a file that the store uses.
type table struct {
	file              string
	keys              pebble.KeyRange
	bytes             uint64
	rank              int // of two tables with the same key, the one with the lower rank has the newer row
	firstSeq, lastSeq pebble.SeqNum
}

// Open reads the tables that overlap a range of keys, and finds their damage.
func Open(ctx context.Context, cfg Config, db *pebble.DB, keys pebble.KeyRange) (*Tables, error) {
	ts := &Tables{cfg: cfg, files: make(map[string]*damage)}
	for _, t := range tablesOf(db) {
		if overlap(t.keys, keys) {
			ts.tables = append(ts.tables, t)
			ts.files[t.file] = nil
		}
	}
	for range 1 + maxRereads {
		if changed, err := ts.survey(ctx); err != nil || !changed {
			return ts, err
		}
		readError := slices.ContainsFunc(ts.tables, func(t table) bool { return ts.files[t.file].readError })
		if readError && !wait.For(ctx, readErrorPause) {
			return nil, context.Cause(ctx)
		}
	}
	return nil, errUnstable
}

// tablesOf returns all tables, the newest one first. DB.SSTables would fail if a file is missing.
func tablesOf(db *pebble.DB) (all []table) {
	for _, level := range db.DebugCurrentVersion().Levels {
		for _, t := range slices.Backward(slices.Collect(level.All())) { // L0 is sorted by age
			keys := pebble.KeyRange{Start: t.Smallest().UserKey, End: t.Largest().UserKey}
			if !t.Largest().IsExclusiveSentinel() {
				keys.End = layout.After(keys.End)
			}
			all = append(all, table{
				file: t.TableBacking.DiskFileNum.String() + ".sst", keys: keys, bytes: t.Size, rank: len(all),
				firstSeq: t.SmallestSeqNum, lastSeq: t.LargestSeqNum,
			})
		}
	}
	return all
}

// Bytes returns the size of the tables.
func (ts *Tables) Bytes() (size uint64) {
	for _, t := range ts.tables {
		size += t.bytes
	}
	return size
}

// survey reads the files that are not known to be intact, and reports whether it has learned something new.
func (ts *Tables) survey(ctx context.Context) (changed bool, err error) {
	for _, name := range slices.Sorted(maps.Keys(ts.files)) {
		before := ts.files[name]
		if before != nil && !before.unusable && len(before.blocks) == 0 {
			continue
		}
		now, err := ts.cfg.survey(ctx, name)
		if err != nil {
			return false, fmt.Errorf("table %s: %w", name, err)
		}
		ts.files[name] = now
		changed = changed || before == nil || before.unusable != now.unusable || !maps.Equal(before.blocks, now.blocks)
	}
	return changed, nil
}

// Confirm returns an error unless the damage is still what Open has found.
func (ts *Tables) Confirm(ctx context.Context) error {
	changed, err := ts.survey(ctx)
	if changed {
		return errUnstable
	}
	return err
}

func overlap(a, b pebble.KeyRange) bool { return a.OverlapsKeyRange(bytes.Compare, b) }

// intersect returns the common part of two ranges that overlap.
func intersect(a, b pebble.KeyRange) pebble.KeyRange {
	return pebble.KeyRange{
		Start: slices.MaxFunc([][]byte{a.Start, b.Start}, bytes.Compare),
		End:   slices.MinFunc([][]byte{a.End, b.End}, bytes.Compare),
	}
}

// hasGap reports whether a table may have unreadable rows in a range.
func (ts *Tables) hasGap(t table, keys pebble.KeyRange) bool {
	return overlap(t.keys, keys) && slices.ContainsFunc(ts.files[t.file].gaps, func(gap pebble.KeyRange) bool {
		return overlap(gap, keys) && overlap(gap, t.keys)
	})
}

// HasGap reports whether rows in a range may be unreadable or uncertain.
func (ts *Tables) HasGap(keys pebble.KeyRange) bool {
	return slices.ContainsFunc(ts.tables, func(t table) bool { return ts.hasGap(t, keys) })
}

// Unreadable returns an upper bound of the unreadable rows in the gaps that matter to the caller. The
// rows of unusable tables cannot be counted, so it returns their size instead.
func (ts *Tables) Unreadable(matters func(gap pebble.KeyRange) bool) (rows, uncountedBytes uint64) {
	counted := make(map[string]bool)
	for _, t := range ts.tables {
		switch d := ts.files[t.file]; {
		case !slices.ContainsFunc(d.gaps, func(gap pebble.KeyRange) bool { return overlap(gap, t.keys) && matters(intersect(gap, t.keys)) }):
		case d.unusable:
			uncountedBytes += t.bytes
		case !counted[t.file]:
			counted[t.file] = true
			rows += d.rows
		}
	}
	return rows, uncountedBytes
}

// AfterGapsAt returns the tables whose rows were all written later than any unreadable row of a key.
func (ts *Tables) AfterGapsAt(key []byte) *Tables {
	var last pebble.SeqNum
	for _, t := range ts.tables {
		if ts.hasGap(t, only(key)) {
			last = max(last, t.lastSeq)
		}
	}
	later := slices.DeleteFunc(slices.Clone(ts.tables), func(t table) bool { return t.firstSeq <= last })
	return &Tables{cfg: ts.cfg, tables: later, files: ts.files}
}

// only returns the range with a single key.
func only(key []byte) pebble.KeyRange { return pebble.KeyRange{Start: key, End: layout.After(key)} }
