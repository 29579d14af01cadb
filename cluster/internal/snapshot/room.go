package snapshot

import (
	"fmt"
	"io"
	"time"

	"github.com/manykv/manykv/fsm"
)

// A snapshot's size is unknown until it has arrived, and a leader resends it within seconds. So after one did
// not fit, the replica refuses the next ones unread, for a while or until there is clearly more space.

const (
	// backoffFactor is how many times as long as the failed attempt took the replica refuses
	// snapshots.
	backoffFactor = 20
	// retryGrowth is the fraction by which the free space must grow to end that pause early.
	retryGrowth = 4
)

// backoff records that a snapshot did not fit.
type backoff struct {
	free  int64 // before the attempt
	until time.Time
}

// TooLarge reports whether the last snapshot did not fit.
func (s *Store) TooLarge() bool { return s.backoff.Load() != nil }

// stageIfRoom is stage, unless the snapshot is unlikely to fit.
func (s *Store) stageIfRoom(minIndex uint64, data io.Reader) (state uint64, err error) {
	var free int64
	if s.cfg.Disk != nil {
		free = s.cfg.Disk.Free()
	}
	began := time.Now()
	if c := s.backoff.Load(); c != nil && began.Before(c.until) && free <= c.free+c.free/retryGrowth {
		return 0, fmt.Errorf("shard %d: the last snapshot did not fit: %w", s.cfg.Shard, fsm.ErrNoRoom)
	}
	if state, err = s.stage(minIndex, data); fsm.IsNoRoom(err) {
		s.backoff.Store(&backoff{free, time.Now().Add(backoffFactor * time.Since(began))})
	} else if err == nil {
		s.backoff.Store(nil)
	}
	return state, err
}
