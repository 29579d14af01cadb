package fsm

import (
	"errors"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// A compaction needs free space for its output until it ends, and only compactions free the space of deleted
// rows. So a store sizes its tables and levels such that any compaction fits into Config.WorkBytes. One that
// would still fill the disk fails and is retried, because a failed flush or journal write would stop the node.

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
)

// ErrNoRoom ends a compaction or a staging.
var ErrNoRoom = errors.New("too little free disk space")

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

// awaitRoom accounts for a write to a table. It returns ErrNoRoom if the disk stays too full for it, except for
// a flush, which must succeed.
func (s *Store) awaitRoom(bytes int, forFlush bool) error {
	for waited := time.Duration(0); !s.cfg.UseDisk(int64(bytes)) && !forFlush; waited += roomPoll {
		if waited >= roomWait {
			return ErrNoRoom
		}
		if !wait.For(s.done, roomPoll) {
			return ErrNoRoom
		}
	}
	return nil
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
	return DiskUse{
		Files: int64(m.DiskSpaceUsage()), Transient: m.Compact.InProgressBytes + int64(m.Table.ObsoleteSize) + s.replacedBytes(),
		Unflushed: int64(s.buffered() + m.MemTable.Size),
	}
}

// replacedBytes returns how much of the staged data only takes the place of its shards' current rows.
func (s *Store) replacedBytes() (sum int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, st := range s.stagings {
		sum += min(st.tables.Written(), st.replaces)
	}
	return sum
}
