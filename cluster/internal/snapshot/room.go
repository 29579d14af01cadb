package snapshot

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/manykv/manykv/fsm"
)

// A snapshot's size is unknown until it has arrived, and a leader resends it within seconds. So after one did
// not fit, the replica refuses the next ones unread, for a while or until there is clearly more space.

const (
	// crampedPause is how many times as long as the failed attempt took the replica refuses snapshots.
	crampedPause = 20
	// crampedGrowth is the fraction by which the free space must grow to end that pause early.
	crampedGrowth = 4
)

// cramped records that a snapshot did not fit.
type cramped struct {
	free  int64 // before the attempt
	until time.Time
}

// Cramped reports whether the last snapshot did not fit.
func (s *Store) Cramped() bool { return s.cramped.Load() != nil }

// stageIfRoom is stage, unless the snapshot is unlikely to fit.
func (s *Store) stageIfRoom(at entryID, data io.Reader) (state uint64, err error) {
	var free int64
	if s.cfg.Free != nil {
		free = s.cfg.Free()
	}
	began := time.Now()
	if c := s.cramped.Load(); c != nil && began.Before(c.until) && free <= c.free+c.free/crampedGrowth {
		return 0, fmt.Errorf("shard %d: the last snapshot did not fit: %w", s.cfg.Shard, fsm.ErrNoRoom)
	}
	if state, err = s.stage(at, data); errors.Is(err, fsm.ErrNoRoom) {
		s.cramped.Store(&cramped{free, time.Now().Add(crampedPause * time.Since(began))})
	} else if err == nil {
		s.cramped.Store(nil)
	}
	return state, err
}
