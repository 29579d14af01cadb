package replica

import (
	"fmt"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// quietTime is how long a shard must need no repair before its earlier ones are forgotten.
	quietTime = time.Hour
	// failingRepairs is the number of repairs of one shard from which the disk counts as failing. Counting
	// by shard keeps one incident that hits many shards from looking like many incidents.
	failingRepairs = 3
	// failingPasses is that number for damage that passes, as it does at each failover of network storage.
	failingPasses = 10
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
	transfers int       // the attempts that have needed another node
	passed    int       // how often damage has passed
	cause     error     // the latest damage
	expires   time.Time // when these repairs are forgotten
	notBefore time.Time // when the next transfer may begin
}

func (h *repairHistory) update(shard sharding.Shard, cause error, change func(*recentRepairs)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	recent := h.shards[shard]
	if time.Now().After(recent.expires) {
		recent = recentRepairs{}
	}
	recent.cause = cause
	change(&recent)
	if h.shards == nil {
		h.shards = make(map[sharding.Shard]recentRepairs)
	}
	h.shards[shard] = recent
}

// addTransfer records an attempt that has kept another node busy for a while, and begins a pause.
func (h *repairHistory) addTransfer(shard sharding.Shard, cause error, took time.Duration) {
	h.update(shard, cause, func(recent *recentRepairs) {
		recent.transfers++
		recent.notBefore = time.Now().Add(backoff(recent.transfers, took))
		recent.expires = recent.notBefore.Add(took + quietTime) // the next transfer is recorded when it ends
	})
}

// addPassed records damage that has passed. The transfers that it has caused no longer count against the disk.
func (h *repairHistory) addPassed(shard sharding.Shard, cause error, transfers int) {
	h.update(shard, cause, func(recent *recentRepairs) {
		recent.passed++
		recent.transfers = max(recent.transfers-transfers, 0)
		recent.expires = time.Now().Add(quietTime)
	})
}

// backoff returns the pause after a number of repairs. On a failing disk, transfers take at most
// half of the time, however large the shard is.
func backoff(repairs int, transfer time.Duration) time.Duration {
	var pauses wait.Backoff
	pause := firstBackoff
	for range repairs {
		pause = pauses.Next(firstBackoff, maxBackoff)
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
		if (recent.transfers >= failingRepairs || recent.passed >= failingPasses) && recent.expires.After(latest) {
			latest = recent.expires
			why = fmt.Sprintf("shard %d has needed %d repairs in a row: %v", shard, recent.transfers+recent.passed, recent.cause)
		}
	}
	return why
}

// DiskFailing returns why this node's disk counts as failing, or "".
func (s *Set) DiskFailing() string { return s.history.failing() }
