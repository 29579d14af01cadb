package replica

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
)

// HandOver transfers leadership to a server, or to any if to is empty. It waits until that is done,
// for as long as the disks need, or until ctx ends.
func (r *Replica) HandOver(ctx context.Context, to raft.ServerID) (err error) {
	group := r.raft.Load()
	if group == nil || group.State() != raft.Leader {
		return nil
	}
	term := group.CurrentTerm()
	if r.Can().Lead { // a halted leader has no writes to delay
		err = r.awaitSuccessor(ctx, group, term, to)
		if group.State() != raft.Leader { // an earlier transfer may have succeeded after all
			return nil
		}
		if err != nil {
			return fmt.Errorf("wait for the successor to receive entries: %w", err)
		}
	}
	resume := r.cfg.Confirmer.EndLease(ctx, r)
	defer resume()
	r.handovers.Add(1)
	defer r.handovers.Add(-1)

	r.trans.Load().PrepareTransfer()
	ctx, cancel := context.WithTimeout(ctx, r.transferStuck())
	defer cancel()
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

// awaitSuccessor waits until a server has all entries that are committed now. Raft would wait for them too, but it
// refuses writes meanwhile. If to is empty, Raft chooses the voter with the longest log, which has them.
//
// After a failed transfer, the server must also receive a new entry: repeated transfers to a follower that
// receives nothing never end.
func (r *Replica) awaitSuccessor(ctx context.Context, group *raft.Raft, term uint64, to raft.ServerID) error {
	ctx, cancel := context.WithTimeout(ctx, r.net.Patience(peer.CallTimeout))
	defer cancel()
	await := func(done func() bool) error {
		for !done() {
			if group.State() != raft.Leader || !wait.For(ctx, childTick) {
				return cmp.Or(ctx.Err(), raft.ErrNotLeader)
			}
		}
		return nil
	}
	if r.failedHandover.Load() == term {
		// Raft reports a failed transfer a moment before it accepts proposals again.
		if err := await(func() bool { return r.announce(ctx, group) == nil }); err != nil {
			return err
		}
	}
	commit := group.CommitIndex()
	return await(func() bool { return to == "" || r.follower(term, to).Matched >= commit })
}
