package replica

import (
	"fmt"
	"sync"
	"time"

	"github.com/manykv/manykv/sharding"
)

const (
	// quietTime is how long a shard must need no repair before its earlier ones are forgotten.
	quietTime = time.Hour
	// failingRepairs is the number of repairs of one shard from which the disk counts as failing. Counting
	// by shard keeps one incident that hits many shards from looking like many incidents.
	failingRepairs = 3
	// firstBackoff is the pause after a shard's first transfer. It doubles with each repair, up to maxBackoff.
	firstBackoff, maxBackoff = 5 * time.Second, 5 * time.Minute
)

// repairHistory remembers a node's recent repairs, so that a failing disk does not keep the other
// nodes busy with transfers.
type repairHistory struct {
	mu     sync.Mutex // guards shards
	shards map[sharding.Shard]recentRepairs
}

type recentRepairs struct {
	count     int
	cause     error     // the latest damage
	expires   time.Time // when these repairs are forgotten
	notBefore time.Time // when the next transfer may begin
}

// add records a repair.
func (h *repairHistory) add(shard sharding.Shard, cause error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	recent := h.shards[shard]
	if time.Now().After(recent.expires) {
		recent = recentRepairs{}
	}
	recent.count++
	recent.cause = cause
	recent.expires = time.Now().Add(quietTime)
	if h.shards == nil {
		h.shards = make(map[sharding.Shard]recentRepairs)
	}
	h.shards[shard] = recent
}

// addTransfer records a repair that has kept another node busy for a while, and begins a pause.
func (h *repairHistory) addTransfer(shard sharding.Shard, cause error, took time.Duration) {
	h.add(shard, cause)
	h.mu.Lock()
	defer h.mu.Unlock()
	recent := h.shards[shard]
	recent.notBefore = time.Now().Add(backoff(recent.count, took))
	recent.expires = recent.notBefore.Add(took + quietTime) // the next transfer is recorded when it ends
	h.shards[shard] = recent
}

// backoff returns the pause after a number of repairs. On a failing disk, transfers take at most
// half of the time, however large the shard is.
func backoff(repairs int, transfer time.Duration) time.Duration {
	pause := firstBackoff
	for range repairs - 1 {
		pause = min(2*pause, maxBackoff)
	}
	if repairs >= failingRepairs {
		return max(pause, transfer)
	}
	return pause
}

func (h *repairHistory) backingOff(shard sharding.Shard) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Now().Before(h.shards[shard].notBefore)
}

// failing returns why the disk counts as failing, or "".
func (h *repairHistory) failing() (why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	latest := time.Now()
	for shard, recent := range h.shards {
		if recent.count >= failingRepairs && recent.expires.After(latest) {
			latest = recent.expires
			why = fmt.Sprintf("shard %d has needed %d repairs in a row: %v", shard, recent.count, recent.cause)
		}
	}
	return why
}

// DiskFailing returns why this node's disk counts as failing, or "".
func (s *Set) DiskFailing() string { return s.history.failing() }
