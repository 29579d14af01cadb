package fsm

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/events"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/shardmem"
	"github.com/manykv/manykv/fsm/internal/timestamp"
)

// Data is the state machine of one data shard: its pairs, its clients' sessions, and the ids of the
// buckets it has dropped.
type Data struct {
	machine
	state  *apply.State
	memory *shardmem.Rows
	cache  *cache
	buffer writeBuffer
	batch  rowBatch // only the apply goroutine

	stalled  bool         // only the apply goroutine: the current call has waited for Pebble
	applying atomic.Int64 // see Applying

	replacing atomic.Bool  // set while the rows may be ahead of the state
	ingesting sync.RWMutex // held while Pebble's rows are not a state of the shard: see iterate

	events     events.Log
	eventLoans atomic.Int64   // see watch_loans.go
	watched    timestamp.Last // when a watch last began
	removals   removals
	absences   absences
	activity   expiryActivity
	arrears    arrears

	indexes    map[uint64]*index // the index of each ordered bucket; buffer.pebbleMu guards it
	indexWork  indexWork         // buffer.pebbleMu guards it
	complete   sync.Map          // the indexMark of each bucket with a complete index, for Indexed, which must not wait for pebbleMu
	unreviewed atomic.Bool       // BuildIndexes may have something to do

	unpruned atomic.Bool                     // the cache may have pairs that the shard no longer has
	cold     atomic.Bool                     // warming must restart at the shard's first pair
	kept     atomic.Pointer[map[uint64]bool] // the replaced buckets that are not about to return
	warming  warming

	samples bucketSamples
}

// load builds everything that is kept in memory from the rows, and publishes it to readers. If it
// fails, nothing has changed. Once the machine is open, only the apply goroutine may call it. A reader
// that sees the new position also sees the rest.
func (d *Data) load() error {
	rec, err := readRecord(d.store.db, d.shard)
	if err != nil {
		return err
	}
	a, err := readArea(d.store.db, d.shard, &rec)
	if err != nil {
		return err
	}
	empty, unnamed := rec.Index == 0 && a.Keyspace == d.shard, false
	if empty { // others may have the keyspace already
		if unnamed, err = d.findKeyspace(a); err != nil {
			return err
		}
	}
	stored, err := apply.Load(pebblerow.Scan(d.store.db), d.shard, &rec, a, unnamed)
	if err != nil {
		return err
	}
	if err := d.loadIndexes(); err != nil {
		return err
	}
	d.publishLoaded(rec, stored, empty)
	return nil
}

func (d *Data) loadEmpty() {
	d.publishLoaded(layout.Record{}, apply.Empty(d.shard, &layout.Area{Keyspace: unused, Owned: layout.AllSlots}), false)
}

// publishLoaded shows readers a state that has just been loaded. empty says that it certainly has no pairs.
func (d *Data) publishLoaded(rec layout.Record, stored *apply.Stored, empty bool) {
	d.rec = rec
	d.state.Reset(stored)
	d.activity.restart(d.state.Due())
	d.events.Restart(d.rec.Index, d.rec.Time)
	d.removals.restart(d.rec.Index)
	d.absences.restart()
	d.replacing.Store(false)
	d.resetKeyFilters(empty)
	d.memory.EndReplace()
	d.cold.Store(true)
	d.cache.warmingDue.Raise()
	d.reviewIndexes()
	d.resetSamples()
	d.publishPosition()
}

// Apply applies committed entries in the order of the log, and returns a Result for each. It skips
// entries at or below the current position. Only one goroutine may call it.
func (d *Data) Apply(entries []Entry) []Result {
	diskWaits := &d.store.readStats.disk.Waits
	began, waits := time.Now(), diskWaits.Load()
	d.stalled = false
	results := d.apply(d, entries)
	if !d.stalled && diskWaits.Load() == waits {
		d.applying.Add(int64(time.Since(began)))
	}
	return results
}

// Applying returns the time that Apply has taken so far. It leaves out calls that may have waited for the disk, since
// more shards would not make those faster.
func (d *Data) Applying() time.Duration { return time.Duration(d.applying.Load()) }

// newBatch returns an indexed batch only if an entry needs one, because the write buffer must be
// emptied for it, and the index costs a write for each key.
func (d *Data) newBatch(entries []Entry) (*rowBatch, error) {
	d.batch = rowBatch{rows: d.batch.rows[:0], entries: d.batch.entries[:0], index: d.batch.index, lookup: d.batch.lookup}
	d.batch.data = d
	d.batch.commands.Rows = &d.batch
	d.batch.maxCopied = d.store.cfg.maxCopiedBytes
	if !slices.ContainsFunc(entries, apply.ReadsRanges) {
		size := 0
		if len(entries) > 0 { // a recovery has none
			size = apply.JoinedBytes(entries[0].Command)
		}
		if size > 0 { // a batch that grows by doubling would hold four times as much
			d.batch.Batch = d.store.db.NewBatchWithSize(size)
		} else {
			d.batch.Batch = d.store.db.NewBatch()
		}
		return &d.batch, nil
	}
	d.stalled = true
	if err := d.drain(); err != nil {
		return nil, err
	}
	d.batch.Batch = d.store.db.NewIndexedBatch()
	return &d.batch, nil
}

func (d *Data) command(b *rowBatch, e *Entry) (Result, error) {
	defer b.endCommand()
	return d.state.Apply(&b.commands, e)
}

func (d *Data) finish(b *rowBatch) error {
	d.removals.note(b.rows, d.rec.Index)
	d.noteDeletedExpiries(b.commands.DeletedExpiryBytes)
	d.rec.Unfinished = layout.EncodeHeads(b.heads)
	return d.state.Finish(&b.commands)
}

func (d *Data) publish() {
	changes := d.state.Publish()
	if changes.Slots || changes.Orders {
		d.reviewIndexes()
	}
	if changes.Fences {
		d.WakeWatchers()
		d.cache.warmingDue.Raise() // for reviewKept
	}
}

// existsForReader is apply.State.Exists for readers, which may run while a restore replaces the rows. Then the rows
// tell which buckets were dropped.
func (d *Data) existsForReader(bucket uint64) error {
	if d.replacing.Load() {
		dropped, err := pebblerow.Get(d.store.db, layout.NumberedKey(d.shard, layout.TagDropped, bucket))
		if err != nil {
			return err
		}
		if dropped != nil {
			return apply.NoBucket(d.shard, bucket)
		}
	}
	return d.state.Exists(bucket) // not earlier, because load publishes the ids before it clears replacing
}
