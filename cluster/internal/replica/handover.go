package replica

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
)

// handoverTick is how often a handover checks its successor, while writes may be waiting.
const handoverTick = time.Millisecond

// HandOver transfers leadership to a server, or to any if to is empty. It waits until that is done,
// for as long as the disks need, or until ctx ends.
//
// Raft refuses writes while it waits for the successor's log, and its limit for that is fixed. So the successor first
// catches up with the committed entries while writes continue, and then with the rest while they pause.
func (r *Replica) HandOver(ctx context.Context, to raft.ServerID) error {
	group := r.raft.Load()
	if group == nil || group.State() != raft.Leader {
		return nil
	}
	h := handover{r: r, group: group, term: group.CurrentTerm(), to: to}

	err := h.run(ctx)
	if group.State() != raft.Leader { // an earlier transfer may have succeeded after all
		return nil
	}
	return err
}

// handover is one call of HandOver.
type handover struct {
	r     *Replica
	group *raft.Raft
	term  uint64
	to    raft.ServerID
}

func (h handover) run(ctx context.Context) error {
	if err := h.awaitCommitted(ctx); err != nil {
		return fmt.Errorf("wait for the successor to receive entries: %w", err)
	}
	resume := h.r.cfg.Confirmer.EndLease(ctx, h.r)
	defer resume()

	h.r.handovers.Add(1)
	defer h.r.handovers.Add(-1)
	err := h.await(ctx, func() bool { return h.successorHas(h.group.LastIndex()) })
	if err != nil {
		err = fmt.Errorf("transfer timeout: the successor lacks the last entries: %w", err)
	} else {
		err = h.transfer(ctx)
	}

	if err != nil {
		h.r.failedHandover.Store(h.term)
	}
	return err
}

// awaitCommitted waits until the successor has all entries that are committed now.
//
// After a failed transfer, it must also receive a new entry: repeated transfers to a follower that
// receives nothing never end, and each pauses the writes.
func (h handover) awaitCommitted(ctx context.Context) error {
	if h.r.failedHandover.Load() == h.term {
		// Raft reports a failed transfer a moment before it accepts proposals again.
		announcing, cancel := context.WithTimeout(ctx, h.r.net.Patience(peer.CallTimeout))
		defer cancel()
		if err := h.await(announcing, func() bool { return h.r.announce(announcing, h.group) == nil }); err != nil {
			return err
		}
	}
	commit := h.group.CommitIndex()
	return h.await(ctx, func() bool { return h.successorHas(commit) })
}

// successorHas reports whether the successor has acknowledged an entry. Without one, Raft chooses the longest log.
func (h handover) successorHas(index uint64) bool {
	return h.to == "" || h.r.follower(h.term, h.to).Matched >= index
}

// await waits for a condition. A halted leader does not, since it has no writes to delay.
func (h handover) await(ctx context.Context, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, h.r.net.Patience(peer.CallTimeout))
	defer cancel()
	for h.r.Can().Lead && !done() {
		if h.group.State() != raft.Leader || !wait.For(ctx, handoverTick) {
			return cmp.Or(ctx.Err(), raft.ErrNotLeader)
		}
	}
	return nil
}

func (h handover) transfer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, transferStuck) // the future may block forever: hashicorp/raft#696
	defer cancel()
	if h.to == "" {
		return wait.Until(ctx, h.group.LeadershipTransfer().Error)
	}
	return wait.Until(ctx, h.group.LeadershipTransferToServer(h.to, raft.ServerAddress(h.to)).Error)
}
