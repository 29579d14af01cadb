package fsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/manykv/manykv/fsm/internal/blockcache"
	"github.com/manykv/manykv/fsm/internal/openreads"
	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/fsm/valuecache"
	"github.com/manykv/manykv/internal/group"
	"github.com/manykv/manykv/internal/signal"
	"github.com/manykv/manykv/sharding"
)

// ErrClosed means that the store was closed.
var ErrClosed = errors.New("the store of the state machines is closed")

// Store is the Pebble store that all state machines of a node share.
type Store struct {
	cfg Config
	db  *pebble.DB

	// fs reports slow operations of the file system. Pebble could do so itself, but leaks a
	// goroutine if its Open fails.
	fs      vfs.FS
	closeFS io.Closer

	tableOptions sstable.WriterOptions // options for the tables that Pebble ingests
	values       *valuecache.Cache
	valueHits    atomic.Uint64
	valueMisses  atomic.Uint64
	pace         compactionPace
	diskShare    diskShare
	disk         pebblefs.Activity
	largeBlock   largeBlock
	largeRows    [largeRowBuckets]largeRow
	credits      [largeRowBuckets]pebblerow.FilterCredit
	filtersFit   atomic.Bool // see reviewFilters
	diskTurns    *semaphore.Weighted
	listings     *semaphore.Weighted // see listingTurns; taken before diskTurns
	reads        openreads.Tracker
	blocks       *blockcache.Cache // largeMove guards its spare room
	largeMove    chan struct{}     // holds one token from the start of a large move until it is flushed
	cacheDue     signal.Flag
	machines     atomic.Int64 // number of machines in data
	backupReads  backupReads
	lastSpace    atomic.Uint32  // the newest number that newSpace returned
	moves        atomic.Uint64  // how often a shard's buffered rows were moved to Pebble
	copied       atomic.Int64   // bytes that open scans have copied from the write buffers
	drainingSoon sync.Mutex     // held during a background move; taken before writeBuffer.turn
	background   sync.WaitGroup // goroutines of moves, which are started with gate held
	flushes      group.Group[struct{}, struct{}, struct{}]
	hashing      chan struct{} // holds one token while a scan for Hash runs
	indexesDue   signal.Flag
	samplesDue   signal.Flag
	knownKeys    func() *knownKeys
	garbage      garbage
	copiesWait   rate.Sometimes // limits warnings about copies that wait for compactions
	rewriting    sync.Mutex     // held during a step of finishEntry
	copying      sync.Mutex     // held by makeRoomForCopies
	copyCredit   int64          // bytes that may be copied before the free space is measured again; copying guards it
	trace        vfs.File       // see culprit.go; nil unless the previous process ended abruptly
	opening      atomic.Bool    // set until Pebble is open
	noRoom       rate.Sometimes // limits warnings about compactions without room

	stalled atomic.Pointer[time.Time] // since when Pebble has blocked writes; nil if it does not

	// How flushes and compactions share little free space; see room.go.
	liveOptions atomic.Pointer[pebble.Options] // those that Pebble uses; nil until it is open
	committed   atomic.Int64                   // bytes of the batches that Pebble has taken
	flushed     atomic.Int64                   // about how many of them are in tables
	compacting  atomic.Int64                   // calls of compactSteps in progress
	gapTables   atomic.Int64                   // numbers the tables of rewriteBetween
	stepsOnly   atomic.Bool                    // Pebble starts no compactions of its own
	stepping    atomic.Bool                    // the running compaction is a step, and the only one
	admittedAt  atomic.Pointer[time.Time]      // when a compaction or a staging last got room
	refusedAt   atomic.Pointer[time.Time]      // when a compaction last failed for lack of room

	// failed ends with the first fatal error. done is its child, and ends with that error or with
	// ErrClosed. Both carry the cause.
	failed    context.Context
	fail      context.CancelCauseFunc
	done      context.Context
	cancel    context.CancelCauseFunc
	failOnce  sync.Once // reports only the first fatal error
	closeOnce sync.Once // only the first Close has an effect
	closeErr  error     // what the first Close returned

	// gate is held for reading by every call that uses db, and for writing by Close: Pebble panics
	// if it is used during or after its Close.
	gate sync.RWMutex

	mu        sync.Mutex // guards the fields below; taken inside gate, view.mu and staging.mu
	data      map[sharding.Shard]*Data
	catalogue *Catalogue
	views     map[*view]struct{}          // open Streams and Scans
	stagings  map[sharding.Shard]*staging // stagings that are neither restored nor discarded yet
}

// Open opens the store of a node, and creates it if it does not exist. If it has called Config.Fatal, Pebble may
// still hold the directory, and the process must end.
func Open(cfg Config) (*Store, error) {
	if cfg.Dir == "" {
		return nil, errors.New("fsm: no directory given")
	}
	s := &Store{
		cfg:        cfg.withDefaults(),
		hashing:    make(chan struct{}, 1),
		indexesDue: signal.NewFlag(), samplesDue: signal.NewFlag(),
		cacheDue:   signal.NewFlag(),
		diskTurns:  semaphore.NewWeighted(diskTurns),
		listings:   semaphore.NewWeighted(listingTurns),
		noRoom:     rate.Sometimes{Interval: time.Minute},
		copiesWait: rate.Sometimes{Interval: time.Minute},
		copyCredit: minCopyCredit,
		largeMove:  make(chan struct{}, 1),
		knownKeys:  sync.OnceValue(func() *knownKeys { return new(knownKeys) }),
		data:       make(map[sharding.Shard]*Data),
		views:      make(map[*view]struct{}),
		stagings:   make(map[sharding.Shard]*staging),
	}
	s.flushes.AtOnce = 1
	s.flushes.Run = func(_ context.Context, _ struct{}, callers []struct{}, _ bool) ([]struct{}, error) {
		return callers, s.flush()
	}
	var err error
	if s.values, err = valuecache.New(s.cfg.ValueCacheBytes); err != nil {
		return nil, fmt.Errorf("fsm: %w", err)
	}
	s.blocks = blockcache.New(s.cfg.CacheBytes+ResidentMemTableBytes, s.cfg.largestMove())
	s.disk.OnRead = s.largeBlock.note
	s.filtersFit.Store(true)
	s.failed, s.fail = context.WithCancelCause(context.Background())
	s.done, s.cancel = context.WithCancelCause(s.failed)
	if s.cfg.ReadOnly {
		s.cfg.FS = pebblefs.ReadOnly(s.cfg.FS)
	}
	s.fs, s.closeFS = vfs.WithDiskHealthChecks(s.cfg.FS, s.cfg.slowDisk, nil, s.slow)
	options := s.options()
	options.EnsureDefaults()
	db, err := s.openPebble(options)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("fsm: opening Pebble in %s: %w", cfg.Dir, err), s.free())
	}
	s.db = db
	s.liveOptions.Store(optionsOf(db))
	s.tableOptions = options.MakeWriterOptions(len(options.Levels)-1, db.TableFormat())
	if s.cfg.ReadOnly {
		return s, nil
	}
	s.openTrace()
	if err := s.loadStagings(); err != nil {
		return nil, errors.Join(fmt.Errorf("fsm: looking for stagings: %w", err), s.Close())
	}
	if err := s.finishInterrupted(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// finishInterrupted completes the work that the previous process has left unfinished. No machine may be open.
func (s *Store) finishInterrupted() error {
	all, err := s.residents()
	if err != nil {
		return err
	}
	if err := s.finishEntries(all); err != nil {
		return err
	}
	return s.tidyLeft(all) // it needs only the shards' spaces and slots, which finishEntries does not change
}

// slow is called for a file system operation that takes long, every 2 s until it ends, which also
// detects operations that never end.
func (s *Store) slow(info vfs.DiskSlowInfo) {
	s.cfg.Logger.Warn("the disk is slow", "detail", info.String())
	if info.Duration > s.cfg.hungDisk {
		s.fatal(fmt.Errorf("the disk hangs: %s of %s in progress for %v, limit %v",
			info.OpType, info.Path, info.Duration, s.cfg.hungDisk))
	}
}

// acquire lets its caller use db until release. After Close or a fatal error it returns the reason.
func (s *Store) acquire() error {
	s.gate.RLock()
	if s.done.Err() != nil {
		s.gate.RUnlock()
		return context.Cause(s.done)
	}
	return nil
}

func (s *Store) release() { s.gate.RUnlock() }

// fatal stops the store and reports err. Only the first call has an effect.
func (s *Store) fatal(err error) {
	err = fmt.Errorf("fsm: %w", err)
	first := false
	s.failOnce.Do(func() {
		s.fail(err)
		first = true
	})
	if first {
		s.cfg.Fatal(err)
	}
}

// Close waits for the calls in progress, ends open streams and stagings, flushes and closes. Later
// calls of the store and its machines return ErrClosed, and so do pending calls of Wait. Further
// calls of Close return the same result as the first.
func (s *Store) Close() error {
	s.closeOnce.Do(func() {
		s.cancel(ErrClosed)
		s.gate.Lock()
		err := s.endOpen()
		if failure := context.Cause(s.failed); failure != nil {
			err = failure
		} else if !s.cfg.ReadOnly {
			err = errors.Join(err, s.flush())
		}
		s.admitManifest() // Pebble also writes a few bytes when it closes
		if closeErr := s.db.Close(); closeErr != nil {
			err = errors.Join(err, fmt.Errorf("fsm: closing Pebble: %w", closeErr))
		}
		s.closeTrace()
		s.gate.Unlock()
		s.background.Wait() // after the gate is open, because they may be waiting for it
		s.closeErr = errors.Join(err, s.free())
	})
	return s.closeErr
}

// free releases what the store needs besides Pebble.
func (s *Store) free() error {
	s.blocks.Close()
	return errors.Join(s.closeFS.Close(), s.values.Close())
}

// endOpen ends the streams and stagings that are open. Close holds the gate, so nobody is using
// them.
func (s *Store) endOpen() error {
	err := s.endViews() // before Pebble closes, because they have its iterators
	s.mu.Lock()
	stagings := slices.Collect(maps.Values(s.stagings))
	s.mu.Unlock()
	for _, st := range stagings {
		err = errors.Join(err, st.suspend())
	}
	return err
}

// Stats has statistics of Pebble and the value cache. Counters start at Open.
type Stats struct {
	DiskBytes                    uint64 // size of its files
	CacheHits, CacheMisses       uint64 // blocks that were or were not in its cache
	Flushes, Compactions         uint64
	FlushedBytes, CompactedBytes uint64 // written to tables
	Layers                       uint64 // the most tables in the first level that may have a key
	CompactionDebt               uint64 // estimated bytes that need compaction
	ValueHits, ValueMisses       uint64 // keys read that were in the value cache or a write buffer, and that were in neither
	ValueBytes, ValueLimit       uint64 // memory that the value cache uses, and that it may use
	ValuePairs                   uint64 // pairs in the value cache
	BufferBytes                  uint64 // memory that the write buffers use
	BufferMoves                  uint64 // how often a shard's rows were moved from the write buffer to Pebble
	IncompleteIndexes            uint64 // indexes that are being built: one for each ordered bucket and shard
}

// Stats returns the statistics, or zeros once the store is closed.
func (s *Store) Stats() Stats {
	if s.acquire() != nil {
		return Stats{}
	}
	defer s.release()
	m := s.db.Metrics()
	return Stats{
		DiskBytes: m.DiskSpaceUsage(), CacheHits: uint64(m.BlockCache.Hits), CacheMisses: uint64(m.BlockCache.Misses),
		Flushes: uint64(m.Flush.Count), Compactions: uint64(m.Compact.Count), CompactionDebt: m.Compact.EstimatedDebt,
		FlushedBytes: m.Levels[0].TableBytesFlushed, CompactedBytes: m.Total().TableBytesCompacted, Layers: uint64(m.Levels[0].Sublevels),
		ValueHits: s.valueHits.Load(), ValueMisses: s.valueMisses.Load(), BufferBytes: s.buffered(), BufferMoves: s.moves.Load(),
		ValueBytes: uint64(s.values.Bytes()), ValueLimit: uint64(s.cfg.ValueCacheBytes), ValuePairs: uint64(s.values.Pairs()),
		IncompleteIndexes: s.incompleteIndexes(),
	}
}

// Machine returns the machine of a shard.
func (s *Store) Machine(shard sharding.Shard) (Machine, error) {
	if shard == sharding.Meta {
		return s.Catalogue()
	}
	return s.Data(shard)
}

// Data returns the machine of a data shard. It is always the same one, because it has the shard's
// position.
func (s *Store) Data(shard sharding.Shard) (*Data, error) {
	if shard == sharding.Meta {
		return nil, fmt.Errorf("fsm: shard %d holds the catalogue, want a data shard", shard)
	}
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.data[shard]; d != nil {
		return d, nil
	}
	d := &Data{machine: machine{store: s, shard: shard}, cached: s.values.NewTable()}
	if err := d.load(); err != nil {
		return nil, err
	}
	s.data[shard] = d
	s.cacheDue.Raise() // TendCache may have run after load, and before it could find the machine
	s.machines.Store(int64(len(s.data)))
	for _, other := range s.data {
		if other.shouldDrain() { // its share has become smaller
			other.drainInBackground()
		}
	}
	return d, nil
}

// Catalogue returns the machine of shard 0. It is always the same one.
func (s *Store) Catalogue() (*Catalogue, error) {
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.catalogue == nil {
		c := &Catalogue{machine: machine{store: s, shard: sharding.Meta}}
		if err := c.load(); err != nil {
			return nil, err
		}
		s.catalogue = c
	}
	return s.catalogue, nil
}

// Shards returns the shards that have rows in the store, sorted. It costs a seek
// for each of them.
func (s *Store) Shards() (shards []sharding.Shard, err error) {
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.release()
	if err := s.drain(); err != nil {
		return nil, err
	}
	all, err := s.residents()
	for _, r := range all {
		if r.record != nil {
			shards = append(shards, r.shard)
		}
	}
	return shards, err
}
