package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// compactPause is the pause after a truncation that freed nothing. While the journal is over
	// its limit, attempts continue with pauses that double up to longestCompactPause, even if
	// nothing is written, since what blocked the first one may have passed. For example, a node
	// that has just started cannot take a snapshot until it knows what is committed. If it
	// restarted again and again, its journal would grow without bounds.
	compactPause        = time.Second
	longestCompactPause = 30 * time.Second
	// snapshotInterval is how often Raft checks whether a snapshot is due. It never is, since
	// Compact decides that.
	snapshotInterval = 24 * time.Hour
	// releaseEvery is how often a node checks whether its kept log and interrupted transfers are still needed.
	releaseEvery = 10 * time.Second
)

// Compact truncates the journal whenever it nears its limit. All shards take a snapshot, which
// flushes their rows. Their logs are trimmed (keeplog.go), and the journal frees its oldest part
// after it has copied what is still needed.
func (s *Set) Compact(ctx context.Context) {
	var again <-chan time.Time
	release := time.NewTicker(releaseEvery)
	defer release.Stop()
	for pause := compactPause; ; {
		select {
		case <-release.C:
			s.releaseTransfers(ctx)
			if s.cfg.Logs.Stats().Kept > 0 {
				s.releaseKept(ctx)
			}
			continue
		case <-s.cfg.Logs.Full():
		case <-again:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		if err := s.snapshotAll(ctx); err != nil {
			s.cfg.Logger.Warn("some shards did not take a snapshot", "error", err)
		}
		freed, err := s.cfg.Logs.Reclaim(s.maxCarried())
		if err != nil {
			return // the node is stopping after a failed write
		}
		size := s.cfg.Logs.Stats()
		s.cfg.Logger.Info("journal truncated", "freed", freed, "bytes", size.Journal, "live", size.Live, "kept", size.Kept,
			"took", time.Since(began).Round(time.Millisecond))
		if size.Journal <= s.cfg.JournalBytes {
			pause, again = compactPause, nil
			continue
		}
		again = time.After(pause)
		pause = min(2*pause, longestCompactPause)
		if freed > 0 {
			continue
		}
		if !wait.For(ctx, compactPause) {
			return
		}
	}
}

// snapshotAll takes snapshots of all replicas concurrently, so that they share flushes, and trims their logs.
func (s *Set) snapshotAll(ctx context.Context) error {
	err := inParallel(s.All(), func(r *Replica) error { return r.Snapshot(ctx) })
	return errors.Join(err, s.trimLogs(ctx))
}

// Snapshot takes a snapshot, unless the replica must not. It leaves the log as it is.
func (r *Replica) Snapshot(ctx context.Context) error {
	group := r.raft.Load()
	if group == nil || r.held() != nil {
		return nil
	}
	if err := r.snapshots.Take(ctx, group); err != nil {
		return fmt.Errorf("shard %d: %w", r.shard, err)
	}
	return nil
}

// reload passes the election time-out to Raft. As at its start, Raft neither takes snapshots nor trims its log.
func (r *Replica) reload(group *raft.Raft) error {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	timeout := r.currentElectionTimeout()
	return group.ReloadConfig(raft.ReloadableConfig{
		TrailingLogs: math.MaxUint64, SnapshotInterval: snapshotInterval, SnapshotThreshold: math.MaxUint64,
		HeartbeatTimeout: timeout, ElectionTimeout: timeout,
	})
}
