package fsm

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
)

// shareWindow is the number of keys over which DiskShare is measured.
const shareWindow = 2000

// readStats counts where reads find their keys.
type readStats struct {
	hits, misses atomic.Uint64 // keys that were in memory, and that were not
	disk         pebblefs.Activity

	share    atomic.Uint64 // the last result of diskShare, as the bits of a float64
	lastKeys atomic.Uint64 // the number of keys read when it was measured

	mu                    sync.Mutex // guards the counts of that time below
	lastMisses, lastWaits uint64
}

// DiskShare returns the share of the keys that the store has read lately which had to wait for the
// disk, from 0 to 1.
func (d *Data) DiskShare() float64 { return d.store.readStats.diskShare() }

func (r *readStats) diskShare() float64 {
	if r.hits.Load()+r.misses.Load() >= r.lastKeys.Load()+shareWindow && r.mu.TryLock() {
		misses, waits := r.misses.Load(), r.disk.Waits.Load()
		keys := r.hits.Load() + misses
		slow := min(misses-r.lastMisses, waits-r.lastWaits) // scans wait for the disk, too
		r.share.Store(math.Float64bits(float64(slow) / float64(max(keys-r.lastKeys.Load(), shareWindow))))
		r.lastKeys.Store(keys)
		r.lastMisses, r.lastWaits = misses, waits
		r.mu.Unlock()
	}
	return math.Float64frombits(r.share.Load())
}
