package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/raftlog"
)

// Every replica keeps the entries that the slowest member of its group still needs, until
//
//   - they outweigh the shard, so that sending the shard is cheaper,
//   - the member is removed from the group, as when another node has rebuilt its replica, or
//   - the disk needs the room (package space).
//
// Followers keep them too, because any of them may lead when the member returns. A member that does
// not answer needs all that is left: each truncation has dropped only what nobody needed then. There is no time limit,
// because the group may have no other node to replace the member.
//
// The newest entries stay in the journal. Older ones move to the kept log (raftlog.Kept). A longer journal would not
// do: it frees only its oldest records, so one lagging shard would keep the entries of all.

const (
	// maxTailBytes is how much of a shard's log stays in the journal, so that followers
	// that are only a moment behind need no kept log.
	maxTailBytes = 32 << 20
	// tailShare limits the tails of all shards together to this fraction of the journal's limit,
	// so that even a small journal can be truncated.
	tailShare = 4
)

// trimLogs removes from the journal the entries that snapshots cover, except for each shard's tail.
func (s *Set) trimLogs(ctx context.Context) error {
	replicas := s.trimmable()
	return s.trimTo(ctx, replicas, s.needs(ctx, replicas, s.tailStarts(replicas)))
}

// tailStarts returns the first entry of each replica that stays in the journal.
func (s *Set) tailStarts(replicas []*Replica) []uint64 {
	firsts := make([]uint64, len(replicas))
	for i, r := range replicas {
		covered, _ := r.snapshots.Covered() // the log keeps this entry, because an empty one would count as lost
		firsts[i] = min(covered, r.logs.FirstWithin(math.MaxUint64, s.tailBytes()))
	}
	return firsts
}

// trimTo keeps what members need of each replica's log, and then trims it.
func (s *Set) trimTo(ctx context.Context, replicas []*Replica, needs []raftlog.Need) error {
	s.cfg.Logs.Keep(ctx, needs)
	if ctx.Err() != nil { // the entries may not have been kept
		return nil
	}
	errs := make([]error, len(replicas))
	wait.Each(slices.All(replicas), func(i int, r *Replica) { errs[i] = r.TrimBefore(needs[i].Through) })
	return errors.Join(errs...)
}

// releaseKept deletes the kept log that members no longer need.
func (s *Set) releaseKept(ctx context.Context) {
	replicas := s.trimmable()
	firsts := make([]uint64, len(replicas))
	for i, r := range replicas {
		firsts[i], _ = r.logs.FirstIndex() // a log that was dropped meanwhile keeps nothing
	}
	s.cfg.Logs.Keep(ctx, s.needs(ctx, replicas, firsts))
}

// trimmable returns the replicas that run, and may take snapshots.
func (s *Set) trimmable() []*Replica {
	return slices.DeleteFunc(slices.Collect(maps.Values(s.All())), func(r *Replica) bool {
		return r.raft.Load() == nil || r.held() != nil
	})
}

func (s *Set) tailBytes() int64 {
	return min(maxTailBytes, s.cfg.JournalBytes/int64(tailShare*max(1, len(s.All()))))
}

// needs applies the rule above to replicas whose journals will begin at these entries.
func (s *Set) needs(ctx context.Context, replicas []*Replica, firsts []uint64) []raftlog.Need {
	needs := make([]raftlog.Need, len(replicas))
	wait.Each(slices.All(replicas), func(i int, r *Replica) {
		needs[i] = raftlog.Need{Shard: r.logs, Through: firsts[i], MarginBytes: s.tailBytes()}
		r.completeNeed(ctx, &needs[i])
	})
	return needs
}

// completeNeed asks the other members how far they are.
func (r *Replica) completeNeed(ctx context.Context, need *raftlog.Need) {
	members := r.configuration()
	if len(members) > 0 { // otherwise Raft is restarting, and anything may be needed
		need.From = need.Through
	}
	others := slices.DeleteFunc(members, func(s raft.Server) bool { return s.ID == r.self })
	progress, errs := make([]peer.Progress, len(others)), make([]error, len(others))
	wait.Each(slices.All(others), func(i int, s raft.Server) {
		progress[i], errs[i] = r.cfg.Peers.Progress(ctx, s.ID, r.shard)
	})
	for i := range others {
		switch {
		case errs[i] == nil && progress[i].Commit < need.Through: // a replica has all that it has committed on its disk
			need.From = min(need.From, progress[i].Commit)
			need.MaxBytes = r.cfg.JournalBytes // it may be receiving the shard already, so don't give up too early
		case errs[i] != nil:
			need.From = 0
		}
	}
	if need.From < need.Through {
		size, _ := r.cfg.Store.StreamBytes(r.shard) // a size that cannot be read keeps less
		need.MaxBytes += int64(size)
	}
}

// TrimBefore removes the entries before a committed one from the journal.
func (r *Replica) TrimBefore(index uint64) error {
	if index == 0 || r.held() != nil { // a replica that was damaged meanwhile may need its whole log
		return nil
	}
	if err := r.logs.DeleteRange(0, index-1); err != nil && !errors.Is(err, raftlog.ErrDropped) {
		return fmt.Errorf("shard %d: %w", r.shard, err)
	}
	return nil
}
