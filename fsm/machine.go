package fsm

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/logentry"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/sharding"
)

var (
	// ErrNotOwner means that the shard does not own the slot of one of the keys. Nothing was applied.
	ErrNotOwner = apply.ErrNotOwner
	// ErrForgotten means that the client has already acknowledged the entry's call, whose outcome is no longer known.
	ErrForgotten = apply.ErrForgotten
	// ErrOutOfOrder means that an earlier entry of the same call has not been applied yet. Nothing was applied.
	ErrOutOfOrder = apply.ErrOutOfOrder
)

// Entry is one committed log entry. An entry without a Command, such as a configuration change,
// only advances the position.
type Entry = apply.Entry

// Result is the outcome of one entry. A nil Err means that the entry was applied, now or before.
//
// ErrNotOwner, ErrForgotten, ErrOutOfOrder, kv.ErrInvalid, kv.ErrExists, kv.ErrAccessDenied,
// kv.ErrNoSuchStore, kv.ErrTooLarge, kv.ErrConflict and kv.ErrBusy are the same on every replica
// and mean that nothing of the command was applied this time. Any other error means that this store
// is closed, has failed or is damaged, and the entry must be applied again.
type Result = logentry.Result

// commitBytes is the size of a batch at which Apply commits it and starts another one, unless a
// single command is larger. Pebble treats batches of at least half a memtable as large and flushes
// for each of them, and at 4 GiB it panics; this is possible because a command of tiny pairs grows
// twentyfold on disk. The limit leaves room for the growth of ordinary commands. A batch can end
// after any entry, because every batch has its position.
const commitBytes = memTableBytes / 4

// Machine is the state machine of any shard: *Data or *Catalogue.
type Machine interface {
	Apply(entries []Entry) []Result
	Position() Position
	Time() uint64
	Wait(ctx context.Context, index uint64) error
	Stream() (*Stream, error)
	Hash(ctx context.Context) (StateHash, error)
	HashAt(ctx context.Context, index uint64, timeout time.Duration) (StateHash, error)
	Verify(ctx context.Context) error
	Damage() error
	Require(index uint64)
	Required() uint64
}

// machine is the common part of Data and Catalogue.
type machine struct {
	store *Store
	shard sharding.Shard
	progress
	time atomic.Uint64 // what Time returns
	gaps atomic.Uint64 // the record's; published before time

	area     func() *layout.Area   // returns where a data shard's pairs are; nil for the catalogue
	damage   atomic.Pointer[error] // what Damage returns; nil while the machine is intact
	required atomic.Uint64         // what Required returns

	request atomic.Pointer[scanRequest] // set while HashAt waits for its index

	rec       layout.Record // only for the apply goroutine: ahead of progress while it fills a batch
	recordRow []byte        // only for the apply goroutine: memory for the encoded rec
	dropped   atomic.Bool   // the shard was dropped or revived, and may have a new machine

	// These fields are only for the apply goroutine; see machine_trace.go.
	entryIndex uint64     // the index of the entry that is being applied
	entryKind  codec.Kind // the kind of that entry
	traceUntil time.Time  // until when entries are recorded in the trace file; zero before the first one
	traced     bool       // the trace file has an entry of this shard
}

// state is the part of a machine that differs between Data and Catalogue.
type state interface {
	// newBatch returns a batch for the first of entries.
	newBatch(entries []Entry) (*rowBatch, error)
	// command applies one command to b. Unlike the error in the Result, the returned error is a
	// failure of the store and stops the machine.
	command(b *rowBatch, e *Entry) (Result, error)
	// finish adds the rows that are written once per batch, and completes the record.
	finish(b *rowBatch) error
	// put writes a batch to where readers look for it. The batch is not synced, which Pebble does
	// not allow without its write-ahead log.
	put(b *rowBatch) error
	// publish makes the changes of the batches committed so far visible to readers.
	publish()
	// load builds everything that the machine keeps in memory from its rows, when it is opened and
	// when Restore or Drop has replaced them.
	load() error
	// loadEmpty is load for a machine whose rows cannot be read.
	loadEmpty()
	Damage() error
	stop(cause error) error
}

// readRecord reads a machine's record. It returns the zero record if the machine has applied
// nothing.
func readRecord(from pebble.Reader, shard sharding.Shard) (layout.Record, error) {
	b, err := pebblerow.Get(from, layout.Key(shard, layout.TagRecord, ""))
	if err != nil || b == nil {
		return layout.Record{}, err
	}
	rec, err := layout.DecodeRecord(b)
	if err != nil {
		return layout.Record{}, fmt.Errorf("fsm: the record of shard %d: %w", shard, err)
	}
	return rec, nil
}

// publishPosition publishes the record's time and position. It comes after all other changes of a batch, so
// that a reader who sees the position also sees the rest.
func (m *machine) publishPosition() {
	m.gaps.Store(m.rec.Gaps)
	m.time.Store(m.rec.Time)
	m.advance(m.rec.Position)
}

// Time returns the shard's time in milliseconds: the latest time of an applied entry.
func (m *machine) Time() uint64 { return m.time.Load() }

// apply applies entries in one Pebble batch, unless that grows past commitBytes.
func (m *machine) apply(st state, entries []Entry) []Result {
	results := make([]Result, len(entries))
	if err := m.store.acquire(); err != nil {
		fillError(results, err)
		return results
	}
	defer m.store.release()
	if m.dropped.Load() {
		fillError(results, fmt.Errorf("shard %d: %w", m.shard, ErrDropped))
		return results
	}
	for done := 0; done < len(entries); {
		n, err := m.applyBatch(st, entries[done:], results[done:])
		if err != nil {
			fillError(results[done:], err)
			return results
		}
		done += n
	}
	return results
}

func fillError(results []Result, err error) {
	for i := range results {
		results[i] = Result{Err: err}
	}
}

// applyBatch applies the first of entries, as many as fit into a batch, and returns their number.
// After an error, the machine is damaged or the store has failed.
func (m *machine) applyBatch(st state, entries []Entry, results []Result) (n int, err error) {
	if err := m.Damage(); err != nil {
		return 0, err
	}
	defer m.leaveEntry()
	err = m.catchPanic(func() error {
		n, err = m.fillAndCommit(st, entries, results)
		return err
	})
	if err != nil {
		return n, m.broken(fmt.Errorf("%s: %w", m.describeEntry(), err))
	}
	return n, nil
}

func (m *machine) fillAndCommit(st state, entries []Entry, results []Result) (n int, err error) {
	m.enterEntry(&entries[0])
	b, err := st.newBatch(entries)
	if err != nil {
		return 0, err
	}
	defer m.store.rewriter.releaseCopies(b)
	before, request := m.rec.Index, m.requestAhead()
	for ; n < len(entries) && !request.isDue(m.rec.Position); n++ {
		e := &entries[n]
		if e.Index <= m.rec.Index {
			continue // after a restart, the log repeats entries that the store still has
		}
		if m.rec.Index != before && b.full(max(len(e.Command), apply.JoinedBytes(e.Command))) {
			break
		}
		m.rec.Index = e.Index
		m.rec.Term = e.Term
		if e.AfterGap && e.Time > m.rec.Time {
			m.rec.Gaps += e.Time - m.rec.Time
		}
		m.rec.Time = max(m.rec.Time, e.Time)
		if len(e.Command) == 0 {
			continue
		}
		m.enterEntry(e)
		b.begin(e, m.rec.Time)
		if err := codec.CheckKnown(e.Command); err != nil {
			return n, err
		}
		if results[n], err = st.command(b, e); err != nil {
			return n, err
		}
	}
	if m.rec.Index == before {
		return n, b.Batch.Close()
	}
	if err := m.commit(st, b); err != nil {
		return n, err
	}
	st.publish()
	if request.isDue(m.rec.Position) { // before its caller wakes up
		m.serveScan(request)
	}
	m.checkAdvanced()
	m.publishPosition()
	return n, nil
}

// checkAdvanced asserts that a batch has advanced the position, and has not set the time back. Only a restore may do that.
func (m *machine) checkAdvanced() {
	if invariant.Enabled && (m.rec.Index <= m.Position().Index || m.rec.Time < m.Time()) {
		invariant.Violated("shard %d goes from index %d at time %d to index %d at time %d",
			m.shard, m.Position().Index, m.Time(), m.rec.Index, m.rec.Time)
	}
}

// broken stops the machine if it has met damage, and otherwise the store. It returns the reason.
func (m *machine) broken(err error) error {
	if m.Damage() != nil || IsDamage(err) {
		return m.stop(err)
	}
	m.store.fatal(fmt.Errorf("applying to shard %d: %w", m.shard, err))
	return context.Cause(m.store.failed)
}

// commit finishes the batch, and writes it together with the machine's record.
func (m *machine) commit(st state, b *rowBatch) error {
	if err := cmp.Or(st.finish(b), m.Damage()); err != nil {
		return err
	}
	m.recordRow = m.rec.Append(m.recordRow[:0])
	if err := apply.Set(b, layout.Key(m.shard, layout.TagRecord, ""), m.recordRow); err != nil {
		return err
	}
	if m.rec.Unfinished != "" { // such a record can have megabytes
		m.recordRow = nil
	}
	failpoint.Point("fsm.apply.before")
	if err := st.put(b); err != nil {
		return err
	}
	failpoint.Point("fsm.apply.after")
	if err := context.Cause(m.store.failed); err != nil {
		return err // the commit may have failed without an error: see pebbleLog
	}
	return b.Batch.Close()
}
