package replica

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// maxTrailing is how many bytes of entries a shard keeps behind its snapshot, so that a
	// follower that was briefly unreachable needs no snapshot.
	maxTrailing = 32 << 20
	// trailingShare limits what all shards together keep to this fraction of the journal's limit,
	// so that even a small journal can be truncated.
	trailingShare = 4
	// catchUpRoom is how many times its limit the journal may grow to while a follower receives a
	// snapshot. It has to hold everything written meanwhile: a follower that needs another snapshot
	// after each one never catches up.
	catchUpRoom = 3
	// catchUpShare gives large shards, which take longer to send, more room: this fraction of the shard's size,
	// or of the free disk space if that is less.
	catchUpShare = 4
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
)

// Compact truncates the journal whenever it nears its limit. All shards take a snapshot, which
// flushes their rows, Raft forgets the entries that the snapshots cover, and the journal
// frees its oldest part after it has copied what is still needed.
func (s *Set) Compact(ctx context.Context) {
	var again <-chan time.Time
	for pause := compactPause; ; {
		select {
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
		s.cfg.Logger.Info("journal truncated", "freed", freed, "bytes", size.Journal, "live", size.Live, "took", time.Since(began).Round(time.Millisecond))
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

// snapshotAll takes snapshots of all replicas concurrently, so that they share flushes.
func (s *Set) snapshotAll(ctx context.Context) error {
	set := s.All()
	keep := min(maxTrailing, s.cfg.JournalBytes/int64(trailingShare*max(1, len(set))))
	live := s.cfg.Logs.Stats().Live
	return inParallel(set, func(r *Replica) error {
		if r.snapshots.Streaming() && live < r.catchUpBytes() {
			return nil // a follower will need the entries in the log
		}
		if err := r.Snapshot(ctx, keep); err != nil {
			return fmt.Errorf("shard %d: %w", r.shard, err)
		}
		return nil
	})
}

// catchUpBytes returns how much the journal may keep while a follower of this replica catches up.
func (r *Replica) catchUpBytes() int64 {
	size, _ := r.cfg.Store.ShardBytes(r.shard) // a size that cannot be read gives no more room
	free := int64(math.MaxInt64)
	if r.cfg.Free != nil {
		free = r.cfg.Free()
	}
	return catchUpLimit(r.cfg.JournalBytes, int64(size), free)
}

func catchUpLimit(journal, shard, free int64) int64 {
	return max(catchUpRoom*journal, min(shard, free)/catchUpShare)
}

// Snapshot takes a snapshot and makes Raft forget all but the last keep bytes of entries.
func (r *Replica) Snapshot(ctx context.Context, keep int64) error {
	group := r.raft.Load()
	if group == nil || r.held() != nil {
		return nil
	}
	return r.snapshots.Take(ctx, group, func() error {
		r.trailing.Store(max(1, r.logs.TrailingFit(keep)))
		return r.reload(group)
	})
}

// reload passes the settings that change while Raft runs: the election time-out, and how many entries to keep
// behind a snapshot. Raft never takes snapshots on its own: the size of the journal decides.
func (r *Replica) reload(group *raft.Raft) error {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	timeout := r.currentElectionTimeout()
	return group.ReloadConfig(raft.ReloadableConfig{
		TrailingLogs: r.trailing.Load(), SnapshotInterval: snapshotInterval, SnapshotThreshold: math.MaxUint64,
		HeartbeatTimeout: timeout, ElectionTimeout: timeout,
	})
}
