package fsm

import (
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/demand"
	"github.com/manykv/manykv/fsm/internal/permits"
	"github.com/manykv/manykv/fsm/valuecache"
	"github.com/manykv/manykv/internal/wait"
)

// cache decides which pairs a store has in memory. It sizes the value cache, warms and prunes it, and keeps the key
// filters useful. Reads and applied entries use the value cache directly, through package shardmem.
type cache struct {
	*engine
	registry  *registry
	permits   *permits.Limiter
	readStats *readStats
	filters   *filterUse

	values        *valuecache.Cache
	loanAvailable atomic.Int64 // see SetLoan
	demand        demand.Tracker
	filterReviews *filterReviews

	warmingDue, pruningDue, keyFiltersDue wait.Flag // wake the tasks of RunCache

	warmed  atomic.Pointer[demand.Ranking] // the newest ranking whose buckets are cached as far as they fit
	warming atomic.Bool                    // see Warming
	needed  atomic.Bool                    // a bucket that is being read has pairs left to warm, whether or not they fit

	scans  atomic.Int32 // the number of tasks that are reading tables
	sizing sync.Mutex   // held while the block cache is resized
}
