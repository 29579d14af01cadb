package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/internal/permits"
	"github.com/manykv/manykv/fsm/internal/shardmem"
	"github.com/manykv/manykv/fsm/valuecache"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// MaxReadBytes is the total size of values beyond which Read.Get may stop.
const MaxReadBytes = 4 << 20

// ErrReadLimit means that Read.Get has visited more than MaxReadBytes, but not all keys.
var ErrReadLimit = errors.New("the values exceed what one read returns")

// Read reads keys of one bucket from several shards. Its parts are read one at a time, but share their
// waits for the disk. One goroutine uses it.
type Read struct {
	Bucket   uint64
	Parts    []Part
	NoValues bool // the caller needs only versions and expiries, so values may be cut short
	Gone     bool // the caller needs Pair.Gone

	expiredToo bool // the caller also wants pairs that have expired but are still stored
	noCaching  bool // the pairs are not worth the room of others
	pace       pace
}

// Part has the keys that a Read wants from one shard.
type Part struct {
	Data *Data // nil if the part will not be read
	Keys []string
}

// Pair is a stored pair; the zero value stands for a missing key.
type Pair = layout.Pair

// Visit receives the pair of the i-th key.
type Visit = func(i int, p Pair) error

// Get reads keys of one shard; see Read.Get.
func (d *Data) Get(bucket uint64, keys []string, visit Visit) error {
	parts := [...]Part{{d, keys}}
	return (&Read{Bucket: bucket, Parts: parts[:]}).Get(d.store.done, 0, visit)
}

// Get calls visit for each key of a part, in order, including duplicates. For a missing key, visit
// gets the zero Pair; an existing pair's value is valid only until visit returns. All keys are read
// from one state of the shard, which is at or after the shard's position when Get was called, and at
// the shard's time of that call: a pair that expires meanwhile may still be visited.
//
// The first error of visit ends Get and is returned. visit must be quick and must not call the store,
// because the shard may be locked. Before any visit, Get returns kv.ErrNoSuchStore if the bucket was
// dropped, ErrNotOwner if the shard does not own all keys, and kv.ErrBusy if the disk is overloaded. At any time,
// it returns the cause of ctx if that ends while it waits for the disk.
func (q *Read) Get(ctx context.Context, part int, visit Visit) error {
	d := q.Parts[part].Data
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()

	r := newPartRead(q.Parts[part], q.Bucket)
	defer r.end()
	r.noValues, r.noCaching, r.gone = q.NoValues, q.noCaching, q.Gone
	r.request = d.store.permits.Request(q.Bucket, len(r.Keys))

	// A read cannot wait for permits while the shard is locked. So it waits outside, and then starts over.
	for first := true; ; first = false {
		if !q.expiredToo {
			r.now = d.Time() // first: a later time could expire a pair that was extended meanwhile
			if q.Bucket == kv.ReceiptsBucket {
				r.lag = d.gaps.Load()
			}
		}
		err := r.inMemory(func() error { return r.visitOrPin(visit) })
		if first && !q.expiredToo { // the store's own reads, such as those of expiry, rank no bucket
			d.store.noteLookups(&r.Lookup)
		}

		switch {
		case errors.Is(err, errNoPermit):
			if err := r.awaitPermits(ctx); err != nil {
				return err
			}
		case err != nil || r.it == nil: // without an iterator, all keys were in memory and have been visited
			return err
		default:
			return r.fromPebble(ctx, q, part, visit)
		}
	}
}

// partRead is the state of reading one part.
type partRead struct {
	shardmem.Lookup
	Data      *Data
	now       uint64 // the shard's time
	lag       uint64 // what turns the bucket's expiries into that time; see layout.Record.Lag
	noValues  bool
	noCaching bool
	gone      bool

	// These fields are needed only if some keys are not in memory.
	request permits.Request
	it      *pebblerow.Cursor // the state below the write buffer
	since   uint64            // the result of openreads.Tracker.Begin
	count   int               // keys to visit: all, unless their values exceed MaxReadBytes
	copies  []byte            // memory for rows
	items   []valuecache.Item
	credit  *pebblerow.FilterCredit
}

const (
	// pooledKeys and pooledBytes limit the memory of a partRead that is kept for reuse.
	pooledKeys  = 1024
	pooledBytes = 1 << 20
)

var partReads = sync.Pool{New: func() any { return new(partRead) }}

func newPartRead(p Part, bucket uint64) *partRead {
	r := partReads.Get().(*partRead)
	r.Data = p.Data
	r.Begin(bucket, p.Keys)
	return r
}

func (r *partRead) end() {
	if r.it != nil {
		r.it.Close()
		r.Data.store.reads.End(r.since)
	}
	r.request.Release()
	if len(r.Rows) > pooledKeys || cap(r.copies) > pooledBytes {
		return
	}

	if r.it != nil { // otherwise a lookup of one key would pay for the items of an earlier, large read
		clear(r.items[:cap(r.items)])
	}
	*r = partRead{Lookup: r.Cleared(), copies: r.copies[:0], items: r.items[:0]}
	partReads.Put(r)
}

// inMemory looks up all keys in memory, and calls use while the shard is locked.
func (r *partRead) inMemory(use func() error) error { return r.Data.memory.Read(&r.Lookup, use) }

// visitOrPin runs while the shard is locked. If all keys were in memory, it visits them. Otherwise it
// pins this state of the shard for fromPebble.
func (r *partRead) visitOrPin(visit Visit) error {
	d := r.Data
	// Splits and drops are published before their rows change, so they are checked after the lookup.
	a := d.state.Area()
	if len(r.Unknown) > 0 {
		var err error
		if a, err = r.pin(); err != nil {
			return err
		}
	}

	if err := d.readable(r.Bucket); err != nil {
		return err
	}
	for _, hash := range r.Hashes { // another shard may have newer pairs
		if slot := sharding.SlotOf(hash); !a.Owned.Contains(slot) {
			return apply.NotOwned(a, d.shard, slot)
		}
	}

	d.store.readStats.hits.Add(uint64(len(r.Rows) - len(r.Unknown)))
	if len(r.Unknown) > 0 {
		d.store.readStats.misses.Add(uint64(len(r.Unknown)))
		return nil
	}

	for i, row := range r.Rows {
		if err := r.visit(i, row, visit); err != nil {
			return err
		}
	}
	return nil
}

func (r *partRead) visit(i int, row []byte, visit Visit) error {
	if len(row) == 0 && r.gone {
		return visit(i, Pair{Gone: r.Data.goneSince(r.Hashes[i])})
	}
	if len(row) == 0 {
		return visit(i, Pair{})
	}

	var p Pair
	if err := layout.SplitPairInto(&p, row); err != nil {
		return fmt.Errorf("fsm: reading shard %d: %w", r.Data.shard, err)
	}
	if p.End != 0 {
		p.End += r.lag
	}
	if layout.ExpiredBy(&p, r.now) { // SeenAt would copy the pair twice, which is measurable here
		return visit(i, Pair{})
	}
	return visit(i, p)
}

// readable returns an error if a bucket cannot be read. The caller must already hold the state that
// it reads.
func (d *Data) readable(bucket uint64) error {
	err := d.existsForReader(bucket)
	if d.dropped.Load() {
		// This is set before the rows are removed; otherwise missing rows would look as if they had
		// never existed.
		err = fmt.Errorf("fsm: reading shard %d: %w", d.shard, ErrDropped)
	}
	return cmp.Or(d.Damage(), err)
}

// awaitRows waits as iterate does, for a caller that will then hold locks or permits which others need.
// It returns the cause of ctx if that ends first.
func (d *Data) awaitRows(ctx context.Context) error {
	if d.ingesting.TryRLock() {
		d.ingesting.RUnlock()
		return nil
	}
	return wait.Until(ctx, func() error {
		d.ingesting.RLock()
		d.ingesting.RUnlock() //nolint:gocritic,staticcheck // it only waits
		return nil
	})
}

// iterate opens an iterator, and returns the shard's area in that state. It waits while Pebble replaces the
// shard's rows: an iterator that is opened just then may have neither the old rows, which are cut out already,
// nor the new ones, which are not visible yet. It also waits while an entry is written in steps (batch_rewrite.go).
func (d *Data) iterate(o *pebble.IterOptions) (*pebble.Iterator, *layout.Area, error) {
	d.ingesting.RLock()
	defer d.ingesting.RUnlock()
	if d.store.failed.Err() != nil { // see locate
		return nil, nil, context.Cause(d.store.failed)
	}
	if err := d.Damage(); err != nil {
		return nil, nil, err
	}

	it, err := d.store.db.NewIter(o)
	if err != nil {
		return nil, nil, fmt.Errorf("fsm: reading shard %d: %w", d.shard, err)
	}
	return it, d.state.Area(), nil // not earlier: see own
}
