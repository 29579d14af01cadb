package snapshot

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
)

// takeTimeout is how long Take waits for Raft, which flushes the store. If a shard takes longer,
// the journal copies its log entries instead of freeing them.
const takeTimeout = 10 * time.Second

// Take makes Raft take a snapshot, unless another one is being taken or installed. It calls prepare
// once no other snapshot can begin, since Raft reads at the end of a snapshot how many entries to
// keep.
func (s *Store) Take(ctx context.Context, group *raft.Raft, prepare func() error) error {
	if !s.inRaft.TryLock() {
		return errors.New("another snapshot is being taken or installed")
	}
	if err := prepare(); err != nil {
		s.inRaft.Unlock()
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	err := wait.Until(ctx, func() error { // Snapshot and Error may block until Raft is shut down
		defer s.inRaft.Unlock()
		return group.Snapshot().Error()
	})
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}
