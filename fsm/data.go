package fsm

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/events"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/shardmem"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Data is the state machine of one data shard: its pairs, its clients' sessions, and the ids of the
// buckets it has dropped.
type Data struct {
	machine
	unnamed  bool      // the row that names its keyspace is not written yet; only the apply goroutine
	sessions *sessions // only the apply goroutine
	memory   *shardmem.Rows
	buffer   writeBuffer
	batch    rowBatch // only the apply goroutine
	replay   *Replay  // set while a recovery applies entries to a salvaged state; only the apply goroutine

	droppedIDs   atomic.Pointer[[]uint64] // ids of dropped buckets: sorted, replaced and never edited
	children     atomic.Pointer[[]Child]  // sorted by shard, replaced and never edited
	due          atomic.Uint64            // see Due
	nextDue      uint64                   // like due, but only for the apply goroutine: ahead while it fills a batch
	sessionBytes atomic.Int64             // see SessionBytes
	spillDue     atomic.Bool              // see SpillDue
	replacing    atomic.Bool              // set while the rows may be ahead of droppedIDs
	ingesting    sync.RWMutex             // held while Pebble's rows are not a state of the shard: see iterate

	events   events.Log
	removals removals
	activity expiryActivity

	fences     atomic.Pointer[fences]
	nextFences *fences // like fences, but only for the apply goroutine: ahead while it fills a batch

	orders     atomic.Pointer[orders]
	nextOrders *orders           // like orders, but only for the apply goroutine: ahead while it fills a batch
	indexes    map[uint64]*index // the index of each ordered bucket; buffer.pebbleMu guards it
	indexWork  indexWork         // buffer.pebbleMu guards it
	complete   sync.Map          // the indexMark of each bucket with a complete index, for Indexed, which must not wait for pebbleMu
	unreviewed atomic.Bool       // BuildIndexes may have something to do

	unpurged atomic.Bool // the cache may have pairs that the shard no longer has
	cold     atomic.Bool // TendCache must warm the cache from the shard's first pair
	warming  warming

	filterBuilds filterBuilds
	samples      bucketSamples
}

// load builds everything that is kept in memory from the rows, and publishes it to readers. If it
// fails, nothing has changed. Once the machine is open, only the apply goroutine may call it. A reader
// that sees the new position also sees the rest.
func (d *Data) load() error {
	rec, err := readRecord(d.store.db, d.shard)
	if err != nil {
		return err
	}
	sessions, err := loadSessions(d.store.db, d.shard, rec.Time, rec.Index)
	if err != nil {
		return err
	}
	dropped, err := pebblerow.Load(d.store.db, d.shard, "dropped buckets", layout.NumberedKey(d.shard, layout.TagDropped), layout.DecodeNumber)
	if err != nil {
		return err
	}
	a, err := readArea(d.store.db, d.shard, &rec)
	if err != nil {
		return err
	}
	d.unnamed = false
	if rec.Index == 0 && a.Keyspace == d.shard { // others may have the keyspace already
		if err := d.findKeyspace(a); err != nil {
			return err
		}
	}
	due, err := firstDue(d.store.db, a)
	if err != nil {
		return err
	}
	children, err := loadChildren(d.store.db, d.shard)
	if err != nil {
		return err
	}
	ordered, err := loadOrders(d.store.db, d.shard)
	if err != nil {
		return err
	}
	fenced, err := loadFences(d.store.db, d.shard)
	if err != nil {
		return err
	}
	if err := d.loadIndexes(); err != nil {
		return err
	}
	d.rec = rec
	d.sessions = sessions
	d.nextDue = due
	d.nextOrders = &ordered
	d.nextFences = &fenced
	d.publishLoaded(a, children, dropped)
	return nil
}

func (d *Data) loadEmpty() {
	d.rec = layout.Record{}
	d.sessions = &sessions{shard: d.shard}
	d.nextDue = NoEnd
	d.nextOrders = new(orders)
	d.nextFences = &fences{}
	d.publishLoaded(&layout.Area{Keyspace: unused, Owned: layout.AllSlots}, nil, nil)
}

// publishLoaded shows readers a state that has just been loaded.
func (d *Data) publishLoaded(a *layout.Area, children []Child, dropped []uint64) {
	d.sessions.readRow = d.ownRow
	d.orders.Store(d.nextOrders)
	d.children.Store(&children)
	d.area.Store(a)
	d.due.Store(d.nextDue)
	d.activity.restart(d.nextDue)
	d.publishSessions()
	d.events.Restart(d.rec.Index, d.rec.Time)
	d.removals.restart(d.rec.Index)
	d.droppedIDs.Store(&dropped)
	d.fences.Store(d.nextFences)
	d.replacing.Store(false)
	d.discardKeyFilters()
	d.memory.EndReplace()
	d.cold.Store(true)
	d.store.due.cache.Raise()
	d.reviewIndexes()
	d.resetSamples()
	d.publishPosition()
}

// Apply applies committed entries in the order of the log, and returns a Result for each. It skips
// entries at or below the current position. Only one goroutine may call it.
func (d *Data) Apply(entries []Entry) []Result { return d.apply(d, entries) }

// newBatch returns an indexed batch only if an entry needs one, because the write buffer must be
// emptied for it, and the index costs a write for each key.
func (d *Data) newBatch(entries []Entry) (*rowBatch, error) {
	d.batch = rowBatch{rows: d.batch.rows[:0], entries: d.batch.entries[:0], newest: d.batch.newest}
	d.batch.maxCopied = d.store.cfg.maxCopiedBytes
	if !slices.ContainsFunc(entries, readsPebble) {
		d.batch.Batch = d.store.db.NewBatch()
		return &d.batch, nil
	}
	if err := d.drain(); err != nil {
		return nil, err
	}
	d.batch.Batch = d.store.db.NewIndexedBatch()
	return &d.batch, nil
}

func (d *Data) finish(b *rowBatch) error {
	d.removals.note(b.rows, d.rec.Index)
	d.rec.Unfinished = layout.EncodeHeads(b.heads)
	if d.unnamed {
		d.unnamed = false
		if err := b.Set(layout.LocalKey(d.shard, layout.LocalKeyspace), layout.Residence{Keyspace: d.keyspace()}.Append(nil), nil); err != nil {
			return err
		}
	}
	return d.sessions.finish(b)
}

func (d *Data) publish() {
	d.due.Store(d.nextDue)
	d.publishSessions()
	d.publishOrders()
	d.publishFences()
}

func (d *Data) command(b *rowBatch, e *Entry) (Result, error) {
	if err := d.sessions.expire(b, d.rec.Time); err != nil {
		return Result{}, err
	}
	switch kv.KindOf(e.Command) {
	case kv.KindLead:
		return Result{Err: d.lead(e)}, nil
	case kv.KindDrop:
		return d.drop(b, e)
	case kv.KindBundle:
		return d.bundle(b, e)
	case kv.KindSweep:
		return d.sweep(b, e)
	case kv.KindExpire:
		return d.expire(b, e)
	case kv.KindSplit:
		return d.split(b, e)
	case kv.KindSpill:
		return d.sessions.spill(b, e, d.rec.Time)
	case kv.KindOrder:
		return d.order(b, e)
	case kv.KindFence:
		return d.fence(b, e)
	default:
		return d.write(b, e)
	}
}

// body returns what follows the header of a command whose kind kv.KindOf has recognized.
func (e *Entry) body() *kv.Decoder {
	_, body, _ := kv.Header(e.Command) // KindOf has checked the header
	return body
}

// lead starts a leader's term. The first lead entry fixes the shard's slots. Later ones contain
// them too, but only their term is used.
func (d *Data) lead(e *Entry) error {
	body := e.body()
	r := sharding.Range{First: body.U16(), Last: body.U16()}
	if err := body.Finish(); err != nil {
		return logentry.Invalid(err)
	}
	if r.First > r.Last || r.Last >= sharding.Slots {
		return fmt.Errorf("%w: a shard of slots %d to %d, want some of 0 to %d", kv.ErrInvalid, r.First, r.Last, sharding.Slots-1)
	}
	if !d.rec.Owns {
		d.own(r)
	}
	d.rec.LeadTerm = e.Term
	return nil
}

// drop removes a bucket's pairs and remembers its id. It publishes the id to readers before it
// commits the batch: a reader opens its iterator first and checks the id afterwards, so it never
// mistakes the dropped bucket for an empty one.
func (d *Data) drop(b *rowBatch, e *Entry) (Result, error) {
	body := e.body()
	bucket := body.U64()
	if err := body.Finish(); err != nil {
		return Result{Err: logentry.Invalid(err)}, nil
	}
	if bucket == 0 {
		return Result{Err: fmt.Errorf("%w: a drop of bucket 0, want 1 or more", kv.ErrInvalid)}, nil
	}
	ids := *d.droppedIDs.Load()
	at, found := slices.BinarySearch(ids, bucket)
	if found {
		return Result{}, nil
	}
	ids = slices.Insert(slices.Clip(ids), at, bucket) // into a new array
	d.droppedIDs.Store(&ids)
	start, end := d.area.Load().Pairs(bucket)
	if err := errors.Join(b.dropPairs(bucket, pebble.KeyRange{Start: start, End: end}), d.forgetOrder(b, bucket), d.forgetFence(b, bucket)); err != nil {
		return Result{}, err
	}
	return Result{}, b.Set(layout.NumberedKey(d.shard, layout.TagDropped, bucket), nil, nil)
}

// exists returns kv.ErrNoSuchStore if a bucket was dropped, or is bucket 0, which has the machine's
// own rows.
func (d *Data) exists(bucket uint64) error {
	if d.isDropped(bucket) || bucket == 0 {
		return noBucket(d.shard, bucket)
	}
	return nil
}

func (d *Data) isDropped(bucket uint64) bool {
	_, dropped := slices.BinarySearch(*d.droppedIDs.Load(), bucket)
	return dropped
}

// existsForReader is exists for readers, which may run while a restore replaces the rows. Then the rows
// tell which buckets were dropped.
func (d *Data) existsForReader(bucket uint64) error {
	if d.replacing.Load() {
		dropped, err := pebblerow.Get(d.store.db, layout.NumberedKey(d.shard, layout.TagDropped, bucket))
		if err != nil {
			return err
		}
		if dropped != nil {
			return noBucket(d.shard, bucket)
		}
	}
	return d.exists(bucket) // not earlier, because load publishes the ids before it clears replacing
}

func noBucket(shard sharding.Shard, bucket uint64) error {
	return fmt.Errorf("%w: bucket %d of shard %d", kv.ErrNoSuchStore, bucket, shard)
}
