package fsm

import (
	"context"
	"time"

	"github.com/manykv/manykv/fsm/internal/shardmem"
	"github.com/manykv/manykv/internal/wait"
)

// The value cache holds what is being read (package demand). Nodes exchange their demand, so that a follower or a
// restarted node has the same pairs as the leader before it gets any reads.

// warmedPoll is how often WarmReplacement checks whether warming has finished.
const warmedPoll = 10 * time.Millisecond

func (s *Store) noteDemand(bucket uint64, keys int) {
	if s.demand.Note(bucket, keys) {
		s.due.cache.Raise()
	}
}

func (s *Store) noteLookups(l *shardmem.Lookup) {
	if s.demand.NoteLookups(l.Bucket, len(l.Keys)-len(l.Unknown), len(l.Unknown)) {
		s.due.cache.Raise()
	}
}

// TakeDemand returns how many keys of each bucket clients have read from this store since the last call.
func (s *Store) TakeDemand() map[uint64]int64 { return s.demand.Report() }

// AddDemand counts the result of another store's TakeDemand.
func (s *Store) AddDemand(keys map[uint64]int64) {
	if s.demand.Merge(keys) {
		s.due.cache.Raise()
	}
}

// WarmReplacement caches a bucket that will replace another, if that is being read. The new pairs displace only
// those of unread buckets. It returns when no more of them fit, or when ctx ends; warming then continues.
func (s *Store) WarmReplacement(ctx context.Context, bucket, replaced uint64) {
	if !s.demand.Expect(bucket, replaced) {
		return
	}
	s.due.cache.Raise()
	for s.done.Err() == nil {
		if r := s.tending.warmed.Load(); r != nil && r.Expected[bucket] || !wait.For(ctx, warmedPoll) {
			return
		}
	}
}

// Warming reports whether the store is reading pairs into its cache that clients need, as far as it knows.
func (s *Store) Warming() bool { return s.tending.warming.Load() }
