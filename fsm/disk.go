package fsm

import (
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/fsm/internal/compaction"
	"github.com/manykv/manykv/fsm/valuecache"
)

// diskSpace decides what a store compacts: to free space, to end a stall, and when writes end.
type diskSpace struct {
	*engine
	registry *registry
	flusher  *flusher
	regions  *regionSet
	stagings *stagingSet
	buffers  *bufferLimits
	cached   *valuecache.Cache

	// These readers keep replaced tables on the disk.
	views   *viewSet
	backlog *backlog
	hashing <-chan struct{}

	compactions  *compaction.Compactor
	stalled      stall
	bypassing    atomic.Bool    // set while compactAroundDamage runs
	gapTables    atomic.Int64   // numbers the tables of deleteGaps
	roomWarnings rate.Sometimes // about writers without room
}
