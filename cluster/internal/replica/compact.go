package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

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
	// countEvery is how often a node counts the entries after its snapshots. A busy one adds some ten thousand meanwhile.
	countEvery = time.Second
)

// Compact truncates the journal whenever it nears its limit. All shards take a snapshot, which
// flushes their rows. Their logs are trimmed (keeplog.go), and the journal frees its oldest part
// after it has copied what is still needed. Many small entries make that happen earlier (replaylimit.go).
func (s *Set) Compact(ctx context.Context) {
	var again <-chan time.Time
	release := time.NewTicker(releaseEvery)
	defer release.Stop()
	count, limit := time.NewTimer(countEvery), s.drawReplayLimit()
	defer count.Stop()
	var pauses wait.Backoff
	for {
		select {
		case <-release.C:
			s.releaseTransfers(ctx)
			if s.cfg.Logs.Stats().Kept > 0 {
				s.releaseKept(ctx)
			}
			continue
		case <-count.C:
			next := countEvery
			if s.exceeds(limit) {
				next = s.compactEarly(ctx)
				limit = s.drawReplayLimit()
			}
			count.Reset(next)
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
		limit = s.drawReplayLimit()
		freed, err := s.reclaim(began)
		if err != nil {
			return // the node is stopping after a failed write
		}
		if s.cfg.Logs.Stats().Journal <= s.cfg.JournalBytes {
			pauses.Reset()
			again = nil
			continue
		}
		again = time.After(pauses.Next(compactPause, longestCompactPause))
		if freed > 0 {
			continue
		}
		if !wait.For(ctx, compactPause) {
			return
		}
	}
}

// reclaim ends a truncation: the journal frees the entries that were trimmed.
func (s *Set) reclaim(began time.Time) (freed int64, err error) {
	if freed, err = s.cfg.Logs.Reclaim(s.maxCarried()); err != nil {
		return 0, err
	}
	size := s.cfg.Logs.Stats()
	s.cfg.Logger.Info("journal truncated", "freed", freed, "bytes", size.Journal, "live", size.Live, "kept", size.Kept,
		"took", time.Since(began).Round(time.Millisecond))
	return freed, nil
}

// compactEarly takes snapshots because of a replayLimit, and returns when to check the next one.
func (s *Set) compactEarly(ctx context.Context) (pause time.Duration) {
	began := time.Now()
	trimmed, err := s.snapshotEarly(ctx)
	if err != nil {
		s.cfg.Logger.Warn("some shards did not take a snapshot", "error", err)
	}
	if trimmed {
		_, _ = s.reclaim(began) // after a failed write, the node is stopping
	}
	if err != nil || s.uncoveredEntries() > s.maxReplayEntries()/2 { // trying again at once would hardly help
		return longestCompactPause
	}
	return countEvery
}

// takeSnapshots takes snapshots of all replicas concurrently, so that they share flushes.
func (s *Set) takeSnapshots(ctx context.Context) error {
	s.furtherKeys.Store(0)
	return inParallel(s.All(), func(r *Replica) error { return r.Snapshot(ctx) })
}

// snapshotAll takes snapshots of all replicas, and trims their logs.
func (s *Set) snapshotAll(ctx context.Context) error {
	err := s.takeSnapshots(ctx)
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
