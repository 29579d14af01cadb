package replica

import (
	"context"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// Keys expire by shard time, which only advances with log entries (package fsm, expiry.go). So the
// leader of a shard proposes an entry when an expiry is due. That entry also removes the expired
// keys.

const (
	// sweepEvery is how often leaders check whether an expiry is due. Keys expire at most that much
	// late, plus the time that an entry takes.
	sweepEvery = 50 * time.Millisecond
	// maxSweepRows is how many rows a sweep handles if their values are small. It takes a few
	// milliseconds, for which writes wait.
	maxSweepRows = 1000
	// longestEntryPause, in ms, is the maximum time between entries in a shard with keys that expire. If the
	// next leader has restarted since the last entry, keys may last longer by that much.
	longestEntryPause = uint64(time.Hour / time.Millisecond)
	// sessionEntryPause is that time in a shard whose sessions prevent a split: they, too, only
	// expire with an entry.
	sessionEntryPause = uint64(time.Minute / time.Millisecond)
)

// Sweep removes expired keys from the shards that this node leads, and spills their idle
// sessions, until ctx ends.
func (s *Set) Sweep(ctx context.Context) {
	var sweeps sync.WaitGroup
	defer sweeps.Wait()
	for range wait.Every(ctx, sweepEvery) {
		for _, r := range s.All() {
			if (r.sweepDue() || r.needsSpill() && r.Leads()) && r.sweeping.CompareAndSwap(false, true) {
				sweeps.Go(func() {
					defer r.sweeping.Store(false)
					r.sweep(ctx)
				})
			}
		}
	}
}

// sweepDue reports whether this replica leads and should propose a sweep.
func (r *Replica) sweepDue() bool {
	if r.manySessions() && r.Leads() && r.cfg.Supports(kv.GrowthVersion) == nil &&
		r.Now() >= r.machine.Time()+sessionEntryPause {
		return true
	}
	if r.data == nil || r.data.Due() == fsm.NoEnd || !r.Leads() {
		return false
	}
	now := r.Now()
	return r.data.Due() <= now || now-r.machine.Time() >= longestEntryPause
}

// needsSpill reports whether the shard is running out of room for new clients, and can make some.
func (r *Replica) needsSpill() bool {
	return r.data != nil && r.data.SpillDue() && r.cfg.Supports(kv.SpillVersion) == nil
}

// sweep proposes sweeps until none is due. Spills take turns with them, but do not keep the loop
// going, because a spill may find no session that it can move.
func (r *Replica) sweep(ctx context.Context) {
	for ctx.Err() == nil {
		if r.needsSpill() && r.sweepOnce(ctx, fsm.AppendSpill(nil)) != nil {
			return
		}
		if !r.sweepDue() {
			return
		}
		rows, err := r.data.SweepRows(ctx, r.Now(), maxSweepRows)
		if err != nil || r.sweepOnce(ctx, kv.AppendSweep(nil, uint32(rows))) != nil {
			return // the next check of the shard tries again
		}
	}
}

func (r *Replica) sweepOnce(ctx context.Context, command []byte) error {
	group := r.raft.Load()
	if group == nil {
		return peer.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, 2*peer.ElectionTimeout) // Raft may never answer
	defer cancel()
	return r.proposeOwn(ctx, group, command)
}
