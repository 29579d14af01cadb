package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
)

// HandOver transfers leadership to a server, or to any if to is empty. It waits until that is done
// or ctx ends.
func (r *Replica) HandOver(ctx context.Context, to raft.ServerID) (err error) {
	group := r.raft.Load()
	if group == nil || group.State() != raft.Leader {
		return nil
	}
	term := group.CurrentTerm()
	if r.failedHandover.Load() == term && r.Can().Lead { // a halted leader has no writes to delay
		to, err = r.reachableSuccessor(ctx, group, to)
		if group.State() != raft.Leader { // the failed transfer has succeeded after all
			return nil
		}
		if err != nil {
			return fmt.Errorf("no successor receives entries: %w", err)
		}
	}
	resume := r.cfg.Confirmer.EndLease(ctx, r)
	defer resume()
	r.handovers.Add(1)
	defer r.handovers.Add(-1)
	var future raft.Future
	if to == "" {
		future = group.LeadershipTransfer()
	} else {
		future = group.LeadershipTransferToServer(to, raft.ServerAddress(to))
	}
	err = wait.Until(ctx, future.Error) // it may block forever: hashicorp/raft#696
	if err != nil {
		r.failedHandover.Store(term)
	}
	return err
}

// reachableSuccessor waits until a server, or any other voter if to is empty, has received a new entry.
// Raft refuses writes during a transfer, and after repeated transfers to a follower that receives
// nothing, the transfer never ends.
func (r *Replica) reachableSuccessor(ctx context.Context, group *raft.Raft, to raft.ServerID) (raft.ServerID, error) {
	ctx, cancel := context.WithTimeout(ctx, peer.ElectionTimeout)
	defer cancel()
	candidates := []raft.ServerID{to}
	if to == "" {
		candidates = slices.DeleteFunc(slices.Clone(r.Voters()), func(id raft.ServerID) bool { return id == r.self })
	}
	fresh := group.LastIndex() + 1
	// Raft reports a failed transfer a moment before it accepts proposals again.
	for r.announce(ctx, group) != nil {
		if group.State() != raft.Leader || !wait.For(ctx, childTick) {
			return "", cmp.Or(ctx.Err(), raft.ErrNotLeader)
		}
	}
	return r.awaitCommit(ctx, group, fresh, candidates...)
}
