package fsm

import (
	"context"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/time/rate"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/fsm/internal/timestamp"
	"github.com/manykv/manykv/internal/wait"
)

// A compaction needs free space for its output until it ends, and only compactions free the space
// of deleted rows. So a store sizes its tables and levels such that any compaction fits into
// Config.WorkBytes. If the disk fills anyway, writers of tables give up in this order:
//
//	writer                           fails with ErrNoRoom when
//	Pebble's compactions, stagings   Config.UseDisk has refused for roomWait
//	steps of a compaction, flushes   only lastBytes would be left
//
// The rest is for the journal and the manifest, where a failed write stops the node. A failed table
// loses nothing: Pebble removes it, keeps its inputs, and tries again. The same goes for ENOSPC,
// which another program can cause at any time.

const (
	// workTables is how many tables must fit into Config.WorkBytes. A compaction rewrites about eleven.
	workTables = 16
	// minTableBytes keeps the tables of a tiny disk from being mostly overhead.
	minTableBytes = 1 << 20
	// roomWait is how long a write to a table waits for room. Pebble retries a failed compaction at once,
	// so it is also the pause between attempts.
	roomWait = 2 * time.Second
	// roomPoll is how often it checks meanwhile.
	roomPoll = 100 * time.Millisecond
	// stepWait replaces roomWait for a step, which only has to wait until the tables of the previous one are removed.
	stepWait = 3 * roomPoll
	// lastBytes is the free space that even a step leaves, for the manifest and the node's small files.
	lastBytes = 256 << 10
	// manifestEditBytes is about what one change of the tables adds to the manifest.
	manifestEditBytes = 4 << 10
)

// ErrNoRoom ends a compaction, a staging or an attempt to flush.
var ErrNoRoom = pebblefs.ErrNoRoom

// tableSize returns the size of tables that would have usual bytes on a large disk.
func (c Config) tableSize(usual int64) int64 {
	return min(usual, max(c.WorkBytes/workTables, minTableBytes))
}

// topLevels returns the number of layers in L0 at which a compaction starts, and the size of the level
// below. That compaction may rewrite both.
func (c Config) topLevels() (layers int, baseBytes int64) {
	layer := min(max(c.WriteBufferBytes, memTableBytes), maxLayerBytes, c.WorkBytes/2)
	layers = int(min(max(c.WorkBytes/2/layer, 1), layersL0))
	return layers, int64(layers) * layer
}

// IsNoRoom reports whether a write has failed for lack of space.
func IsNoRoom(err error) bool { return pebblefs.IsNoRoom(err) }

// admit accounts for a write of Pebble. It returns ErrNoRoom if the disk stays too full for it.
func (s *Store) admit(bytes int, forFlush bool) error {
	switch {
	case forFlush && s.flushes.writing.Load() == 0 && !s.room.fitsAgain(s.flushes.needed.Load()):
		return ErrNoRoom
	case forFlush:
		err := s.room.admitFlush(int64(bytes))
		s.flushes.writing.Add(int64(bytes))
		s.flushes.wrote.Set()
		return err
	case s.compactions.Stepping():
		return s.room.admitStep(bytes, false)
	default:
		s.compactions.Pace()
		return s.room.admitOptional(bytes)
	}
}

// backOff delays a new table after one that ran out of space, because Pebble retries at once. A
// pause before the failure would keep the space of the unfinished table from the journal.
func (s *Store) backOff(forFlush bool) {
	failed := s.compactions.OverflowedWithin(roomWait)
	if forFlush {
		failed = s.flushes.failed.Within(roomWait)
	}
	if failed {
		time.Sleep(roomWait) // also after a fatal error, or Pebble would spin
	}
}

// diskRoom shares the last free space among the writers of tables.
type diskRoom struct {
	cfg      *Config
	done     context.Context // ends with the store
	admitted timestamp.Last  // when a compaction or a staging last got room
	warnings rate.Sometimes  // about writers without room
}

// admitStep admits a write of a step of compact.
func (r *diskRoom) admitStep(bytes int, _ bool) error {
	return r.await(stepWait, func() bool {
		return r.cfg.UseDisk(int64(bytes)) || r.free(assumeFull) >= int64(bytes)+lastBytes
	})
}

// admitOptional admits a write of a staging, or of a compaction that Pebble has chosen.
func (r *diskRoom) admitOptional(bytes int) error {
	return r.await(roomWait, func() bool { return r.cfg.UseDisk(int64(bytes)) })
}

// account counts bytes that have been admitted in advance.
func (r *diskRoom) account(bytes int, _ bool) error {
	r.cfg.UseDisk(int64(bytes))
	return nil
}

func (r *diskRoom) await(limit time.Duration, hasRoom func() bool) error {
	for waited := time.Duration(0); !hasRoom(); waited += roomPoll {
		if waited >= limit || !wait.For(r.done, roomPoll) {
			return ErrNoRoom
		}
	}
	r.admitted.Set()
	return nil
}

// admitFlush admits a write of a flush. Before that takes the space of the journal's next file, it
// waits for compactions and stagings. They end or fail within roomWait, and either frees space.
func (r *diskRoom) admitFlush(bytes int64) error {
	if r.cfg.UseDisk(bytes) {
		return nil
	}
	wanted := bytes + lastBytes + r.cfg.tableSize(compactedTableBytes)
	for range 2 * roomWait / roomPoll {
		if !r.admitted.Within(2*roomWait) || r.free(assumeFull) >= wanted {
			break
		}
		time.Sleep(roomPoll) // also while the store closes, which flushes
	}
	// A tiny flush may leave less, because dropping a shard needs one.
	if r.free(assumePlenty) < bytes+min(bytes, lastBytes) {
		return ErrNoRoom
	}
	return nil
}

// fitsAgain reports whether a flush that has failed at so many bytes may get further now. A futile
// attempt would take the journal's space for a moment.
func (r *diskRoom) fitsAgain(bytes int64) bool {
	wanted := bytes + min(bytes, lastBytes)
	return bytes == 0 || r.cfg.UseDisk(wanted) || r.free(assumePlenty) >= wanted
}

// admitManifest accounts for a change of Pebble's manifest that may follow no write to a table.
func (r *diskRoom) admitManifest() { r.cfg.UseDisk(manifestEditBytes) }

// What free returns if the file system does not report its size.
const (
	assumePlenty = math.MaxInt64 // for callers that would otherwise compact in vain
	assumeFull   = 0             // for callers that would otherwise take the last free space
)

// free returns the free space that the journal has not claimed, or ifUnknown.
func (r *diskRoom) free(ifUnknown int64) int64 {
	usage, err := r.cfg.measure(r.cfg.Dir)
	if err != nil || usage.Size == 0 {
		return ifUnknown
	}
	return usage.Free - r.cfg.ClaimedDisk()
}

// DiskUse is what a store needs of its disk.
type DiskUse struct {
	Files     int64 // the size of its files
	Transient int64 // what will be freed when the running compactions and stagings end
	Unflushed int64 // the most that a flush would write
}

// DiskUse returns zeros once the store is closed.
func (s *Store) DiskUse() DiskUse {
	if s.acquire() != nil {
		return DiskUse{}
	}
	defer s.release()
	m := s.db.Metrics()
	transient := m.Compact.InProgressBytes + int64(m.Table.ObsoleteSize) + s.replacedBytes()
	// A running compaction or read keeps the tables that other compactions replace meanwhile.
	if !s.hasLongReaders() {
		transient += int64(m.Table.ZombieSize)
	}
	unflushed := s.unflushedBytes(m) + int64(s.buffered()) // in this order, or rows that move meanwhile count twice
	return DiskUse{Files: int64(m.DiskSpaceUsage()), Transient: transient, Unflushed: unflushed}
}

// unflushedBytes returns about how much a flush of the memtables would write.
func (s *Store) unflushedBytes(m *pebble.Metrics) int64 {
	return min(int64(m.MemTable.Size), s.flushes.pending()) // even an empty memtable has its size
}

// hasLongReaders reports whether a scan, a stream or Hash keeps replaced tables on the disk.
func (s *Store) hasLongReaders() bool { return s.views.any() || len(s.hashing) > 0 }
