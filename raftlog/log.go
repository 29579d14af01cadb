package raftlog

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testhook/simhost"
	"github.com/manykv/manykv/internal/wait"
)

// journal stores records: a raft.LogStore whose entries are our group commits,
// numbered from 1 without gaps. StoreLog returns once the record is durable.
type journal interface {
	raft.LogStore
	io.Closer
}

// Log is the journal of one node, shared by the logs of all its replicas.
type Log struct {
	dir         string // the journal's directory
	logger      *slog.Logger
	gather      time.Duration
	makeRoom    func(bytes int64)
	committed   func(bytes int, took time.Duration)
	limit       int64  // Config.JournalBytes
	commitBytes int    // maximum size of a record
	deletePiece uint64 // maximum number of records to delete at once
	journal     journal
	segments    *segmentTable
	verified    atomic.Pointer[verifiedRecords] // nil if there are none
	fail        *failStop
	cache       *cache
	keptLog     *Kept
	roomToKeep  func(bytes int64) bool
	simulated   simhost.Disk

	mu        sync.Mutex        // guards what follows, up to the next empty line
	shards    map[uint32]*Shard // the current generation of each shard
	queue     []*pendingRecord  // in the order of commit; the last one still grows
	closed    bool
	stats     Stats           // Journal and Live are kept up to date
	first     uint64          // the first record of the journal
	sizes     []uint32        // bytes of frames in each record from first on
	kept      int64           // Live when the last Reclaim ended
	fullAt    int64           // the size above which Full sends its next token; 0 after a Reclaim
	early     int64           // how far below the limit Full sends its next token
	maxEarly  int64           // see Config.Stagger
	yields    int             // maxYields, except in tests
	damaged   map[uint64]bool // the records that are known to be damaged
	tombstone uint64          // the last record with a tombstone, or 0
	deleting  uint64          // the last record that Reclaim has begun to delete, or 0

	full wait.Flag     // returned by Full
	wake wait.Flag     // wakes the committer when queue or closed has changed
	done chan struct{} // closed when the committer has ended
	seq  uint64        // the last record written; used by rebuild, then only by the committer

	reclaiming wait.Mutex // one Reclaim or Keep at a time; Close waits for it
	closing    sync.Once
	closeErr   error // written inside closing
}

// Open opens the log in cfg.Dir, verifies every frame in it and rebuilds the
// positions of every replica.
func Open(cfg Config) (*Log, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	j, err := openJournal(cfg, cfg.segmentBytes())
	if err != nil {
		return nil, fmt.Errorf("raftlog: open %s journal in %s: %w", cfg.Store, cfg.Dir, err)
	}
	return start(newLog(cfg, j), cfg)
}

func newLog(cfg Config, j journal) *Log {
	l := &Log{
		dir:         filepath.Join(cfg.Dir, journalDir),
		logger:      cfg.Logger,
		damaged:     make(map[uint64]bool),
		gather:      cfg.Gather,
		committed:   cfg.Committed,
		makeRoom:    cfg.MakeRoom,
		limit:       cfg.JournalBytes,
		commitBytes: cfg.commitBytes(),
		deletePiece: math.MaxUint64,
		journal:     j,
		segments:    segmentsOf(j),
		cache:       newCache(cfg.CacheBytes),
		keptLog:     cfg.Kept,
		roomToKeep:  cfg.RoomToKeep,
		simulated:   cfg.Simulated,
		shards:      make(map[uint32]*Shard),
		yields:      maxYields,
		full:        wait.NewFlag(),
		wake:        wait.NewFlag(),
		done:        make(chan struct{}),
	}
	if cfg.Stagger {
		l.maxEarly = cfg.JournalBytes / 4
	}
	l.drawEarly()
	if cfg.Store == StoreBolt {
		l.deletePiece = boltDeletePiece
	}
	return l
}

// start runs l. If it fails, it closes the journal.
func start(l *Log, cfg Config) (*Log, error) {
	began := time.Now()
	if err := l.rebuild(); err != nil {
		return nil, errors.Join(fmt.Errorf("raftlog: %w", err), l.journal.Close())
	}
	cfg.Logger.Info("raft log open", slog.String("store", cfg.Store),
		slog.Uint64("first_record", l.first), slog.Int("records", len(l.sizes)),
		slog.Int64("bytes", l.stats.Journal), slog.Int64("live_bytes", l.stats.Live),
		slog.Int("shards", len(l.shards)), slog.Duration("took", time.Since(began)))
	l.fail = newFailStop(cfg.Fatal)
	l.signalPurge()
	go l.commitLoop()
	return l, nil
}

// Close commits what was submitted, stops the committer, waits for a running Reclaim, which then
// fails, and closes the journal. Further calls wait for the first and return the same error. While
// a write hangs, Close hangs, too; the process must then be stopped.
func (l *Log) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.wake.Raise()
	<-l.done
	l.closing.Do(func() {
		l.reclaiming.Lock()
		defer l.reclaiming.Unlock()
		l.closeErr = l.journal.Close()
	})
	return l.closeErr
}

// Shard returns the log of the current generation of a shard on this node. It is the same object
// until the generation is dropped; then it is one of the next generation. Generations count from 1,
// and start again when the journal has no trace of earlier ones.
func (l *Log) Shard(shard uint32) *Shard {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.currentShard(replica{shard, 1})
}

// currentShard returns the current generation of r's shard, or makes r the current one if there is none.
// Log.mu is held, or the log is not shared yet.
func (l *Log) currentShard(r replica) *Shard {
	s := l.shards[r.shard]
	if s == nil {
		s = &Shard{log: l, replica: r}
		l.shards[r.shard] = s
	}
	return s
}

// nextGeneration replaces a dropped generation with the next one. Log.mu is held, or the log is not shared
// yet.
func (l *Log) nextGeneration(s *Shard) {
	next := replica{s.replica.shard, s.replica.generation + 1}
	l.shards[next.shard] = &Shard{log: l, replica: next}
}

// Shards returns, in ascending order, the shards that are on this node according to the journal:
// those with entries, and those with an empty log that have not been dropped since the oldest
// record.
func (l *Log) Shards() []uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	var shards []uint32
	for shard, s := range l.shards {
		if latest := s.latestRecord(); latest != 0 && latest >= l.first {
			shards = append(shards, shard)
		}
	}
	slices.Sort(shards)
	return shards
}

// Stats returns the counters since Open and the current size.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	stats := l.stats
	stats.Kept = l.keptLog.Bytes()
	return stats
}

// LastRecord returns the number of the journal's last durable record, or 0 if there is none. The
// number never decreases, not even after a crash.
func (l *Log) LastRecord() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first + uint64(len(l.sizes)) - 1
}

// load reads a durable record and adds it to the cache. With an error, it returns what is left of the record.
func (l *Log) load(seq uint64) ([]byte, error) {
	record, _, err := l.scanOne(seq).verify(seq)
	if err == nil {
		record = slices.Clone(record) // the cache must not keep the scanner's larger buffer
		l.cache.put(seq, record)
	}
	return record, err
}

// bytes returns the bytes of a record as stored in the journal.
func (l *Log) bytes(seq uint64) (record, summary []byte, err error) {
	// Both journals decode data before they verify it, and panic on some kinds of damage (raft-wal
	// on an overlong varint, bbolt on a broken page). bbolt maps its file, so a bad sector is a fault.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the journal cannot decode it: %v", p)
			if _, fault := p.(interface{ Addr() uintptr }); fault {
				err = fmt.Errorf("%w: %v", syscall.EIO, p)
			}
		}
	}()
	var e raft.Log
	if err := l.journal.GetLog(seq, &e); err != nil {
		return nil, nil, err
	}
	if e.Index != seq {
		return nil, nil, fmt.Errorf("got sequence number %d, want %d", e.Index, seq)
	}
	// The limit keeps every offset and size within a position's 32 bits.
	if len(e.Data) > maxCommitBytes {
		return nil, nil, fmt.Errorf("got %d bytes, want at most %d", len(e.Data), maxCommitBytes)
	}
	return e.Data, e.Extensions, nil
}
