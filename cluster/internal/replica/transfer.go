package replica

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
)

// An interrupted transfer waits for its receiver to return (package snapshot). Meanwhile it keeps old
// tables on the disk and delays moves of the leadership, so it ends early if nobody will continue it.

// SendsSnapshot reports whether this replica is sending its state to another, or expects to continue.
func (r *Replica) SendsSnapshot() bool { return r.snapshots.HasReceiver() }

// EndInterruptedTransfers closes the streams that wait for followers to return.
func (s *Set) EndInterruptedTransfers() (err error) {
	for _, r := range s.All() {
		err = errors.Join(err, r.snapshots.CloseInterrupted())
	}
	return err
}

// releaseTransfers ends the interrupted transfers that their receivers no longer need.
func (s *Set) releaseTransfers(ctx context.Context) {
	idle := func(r *Replica) bool { return !r.snapshots.Sending() }
	senders := slices.DeleteFunc(slices.Collect(maps.Values(s.All())), idle)
	wait.Each(slices.All(senders), func(_ int, r *Replica) {
		r.snapshots.ReleaseInterrupted(func(receiver raft.ServerID, index uint64) (needed, answered bool) {
			return r.mayNeedState(ctx, receiver, index)
		})
	})
}

// mayNeedState reports whether a server may still need the state at an index. It does not if it has left
// the group, or has caught up with the help of another replica.
func (r *Replica) mayNeedState(ctx context.Context, server raft.ServerID, index uint64) (needed, answered bool) {
	if !slices.ContainsFunc(r.configuration(), func(s raft.Server) bool { return s.ID == server }) {
		return false, false
	}
	progress, err := r.cfg.Peers.Progress(ctx, server, r.shard)
	return err != nil || progress.Damaged || progress.Commit < index, err == nil
}
