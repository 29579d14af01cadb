package cluster

import (
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/gossip"
)

// recentSteps is the number of samples in a minute, after which a hit rate no longer reflects how a
// cache warmed up.
const recentSteps = int(time.Minute / gossip.StepTime)

// cacheReads counts the keys that were read from memory (hits) and from the tables (misses).
type cacheReads struct{ hits, misses uint64 }

// recentReads turns counts since the node's start into counts of the last minute.
type recentReads struct {
	mu      sync.Mutex
	samples [recentSteps]cacheReads // a ring
	oldest  int                     // index in samples
}

// sample records the totals. The node calls it every gossip.StepTime.
func (r *recentReads) sample(total cacheReads) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.samples[r.oldest] = total
	r.oldest = (r.oldest + 1) % recentSteps
}

// since returns how much the totals have grown since the oldest sample.
func (r *recentReads) since(total cacheReads) cacheReads {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.samples[r.oldest]
	return cacheReads{total.hits - min(old.hits, total.hits), total.misses - min(old.misses, total.misses)}
}
