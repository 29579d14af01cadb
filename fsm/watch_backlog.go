package fsm

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/sharding"
)

// A backup process reads the same events as watchers, but it can neither miss one nor use a newer
// value instead of a large one. So while one runs, all replicas of a store keep a backlog:
//
//   - Their events share one memory limit, so a busy shard can use what the others don't need.
//     Events that are in the archive are dropped first, and then those of the largest log.
//   - Values that events omit stay on disk, pinned by a Pebble snapshot until they are in the
//     archive. Copies would not fit into memory: one entry can set the TTLs of 128 MiB.
//
// Writes never wait for the backup process. Beyond these limits, it misses changes.

const (
	// backlogTimes is the memory for the events of all shards, as a multiple of Config.EventBytes.
	backlogTimes = 5
	// backlogValues decides which values are pinned: those over 1/backlogValues of that memory.
	backlogValues = 16
	// backupAbsence is how long the backlog outlasts a backup process: long enough for a restart.
	backupAbsence = 2 * time.Minute
	// maxPinnedBytes bounds the disk space of pinned values, and maxPins the snapshots that each
	// compaction must consider.
	maxPinnedBytes, maxPins = 1 << 30, 1024
	// maxArchives bounds the memory for the positions of backup processes.
	maxArchives = 16
)

// backlog is what a store keeps for backup processes, besides the events themselves.
type backlog struct {
	until atomic.Pointer[time.Time] // the end of the backlog; nil if no backup process has called

	mu          sync.Mutex // guards the fields below; taken before the lock of an event log
	archives    map[uint64]archivePosition
	pins        []*pin // the open snapshots, oldest first
	pinnedBytes int
}

// archivePosition is the last report of a backup process.
type archivePosition struct {
	stored   map[sharding.Shard]uint64 // the index up to which the archive has each shard
	reported time.Time
}

// pin keeps the values that the events of one batch omit.
type pin struct {
	data     *Data
	index    uint64 // the last entry of the batch
	bytes    int    // the size of the omitted values
	snapshot *pebble.Snapshot
	expiry   *time.Timer
}

func (l *backlog) extend() { l.until.Store(new(time.Now().Add(backupAbsence))) }

func (l *backlog) active() bool {
	until := l.until.Load()
	return until != nil && time.Now().Before(*until)
}

// KeepChanges makes all replicas keep their changes for a backup process, which must repeat the call.
// stored has the index up to which its archive has each shard.
func (s *Store) KeepChanges(archive uint64, stored map[sharding.Shard]uint64) {
	l, diskLow := &s.backlog, s.cfg.DiskLow()
	l.extend()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.archives == nil {
		l.archives = make(map[uint64]archivePosition)
	}
	maps.DeleteFunc(l.archives, func(id uint64, p archivePosition) bool {
		return id == archive || time.Since(p.reported) > backupAbsence
	})
	if len(l.archives) < maxArchives {
		l.archives[archive] = archivePosition{stored: stored, reported: time.Now()}
	}
	l.unpin(func(p *pin) bool { return diskLow || l.archived(p.data.shard, p.index) })
}

// archived reports whether all archives are known to have an entry. The caller holds mu.
func (l *backlog) archived(shard sharding.Shard, index uint64) bool {
	for _, p := range l.archives {
		if p.stored[shard] < index {
			return false
		}
	}
	return len(l.archives) > 0
}

func (s *Store) backlogBytes() int { return backlogTimes * int(s.cfg.EventBytes) }

// trimBacklog drops events until they fit. It leaves shards alone that are within their share.
func (s *Store) trimBacklog() {
	all, share := s.machinesOfData(), s.eventShare()
	s.backlog.mu.Lock()
	defer s.backlog.mu.Unlock()
	for {
		var victim *Data
		var total, largest int
		var anyArchived bool
		for _, d := range all {
			size, oldest := d.events.Usage()
			size -= min(size, int(d.eventLoans.Load()))
			total += size
			if size <= share {
				continue
			}
			archived := s.backlog.archived(d.shard, oldest)
			if archived && !anyArchived || archived == anyArchived && size > largest {
				victim, largest = d, size
				anyArchived = archived
			}
		}
		if total <= s.backlogBytes() || victim == nil {
			return
		}
		victim.events.DropOldest()
	}
}

// pinValues keeps the values of the batch that was just written to Pebble, unless the disk is low.
func (d *Data) pinValues(bytes int) {
	if d.store.cfg.DiskLow() {
		return
	}
	l := &d.store.backlog
	added := &pin{data: d, index: d.rec.Index, bytes: bytes, snapshot: d.store.db.NewSnapshot()}
	l.mu.Lock()
	defer l.mu.Unlock()
	added.expiry = time.AfterFunc(backupAbsence, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unpin(func(p *pin) bool { return p == added })
	})
	l.pins = append(l.pins, added)
	l.pinnedBytes += bytes
	for len(l.pins) > maxPins || l.pinnedBytes > maxPinnedBytes {
		oldest := l.pins[0]
		l.unpin(func(p *pin) bool { return p == oldest })
	}
}

// unpin closes the selected snapshots. The caller holds mu.
func (l *backlog) unpin(selected func(*pin) bool) {
	l.pins = slices.DeleteFunc(l.pins, func(p *pin) bool {
		if !selected(p) {
			return false
		}
		p.expiry.Stop()
		_ = p.snapshot.Close() // it does no I/O, and cannot fail
		l.pinnedBytes -= p.bytes
		return true
	})
}

func (l *backlog) hasPins() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pins) > 0
}

func (l *backlog) unpinAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unpin(func(*pin) bool { return true })
}

// open returns an iterator for a row in the first snapshot that includes an entry. The iterator
// stays valid if the snapshot is closed.
func (l *backlog) open(d *Data, index uint64, key []byte) (*pebble.Iterator, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.pins {
		if p.data == d && p.index >= index {
			return p.snapshot.NewIter(&pebble.IterOptions{LowerBound: key, UpperBound: append(slices.Clip(key), 0)})
		}
	}
	return nil, ErrEventsGone
}

// readPinned visits the oldest pinned pair that may be an event's, or returns ErrEventsGone.
func (d *Data) readPinned(e *Event, visit func(Pair) error) (err error) {
	if err := d.store.acquire(); err != nil {
		return err
	}
	defer d.store.release()
	it, err := d.store.backlog.open(d, e.Index, layout.PairKey(d.keyspace(), e.Bucket, e.Key))
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(it.Close(), err) }()
	if !it.First() {
		return ErrEventsGone
	}
	row, err := it.ValueAndErr()
	if err != nil {
		return err
	}
	p, err := layout.SplitPair(row)
	if err != nil {
		return err
	}
	return visit(p)
}
