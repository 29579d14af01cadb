package replica

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/wait"
)

// lead announces each term in which this replica leads with an entry: Raft's own no-op never
// reaches the state machine, and reads must know when an entry of the term has been applied. A
// shard's first such entry also fixes its range of slots for every replica.
func (r *Replica) lead(ctx context.Context, group *raft.Raft) {
	defer r.wakeWatches()
	for {
		select {
		case leading := <-group.LeaderCh():
			if !leading {
				r.wakeWatches()
				continue
			}
		case <-ctx.Done():
			return
		}
		r.logger.Info("leading", "term", group.CurrentTerm())
		r.countDowntime(ctx, group)
		r.termClock() // starts it
		failpoint.Point("cluster.lead.elected")
		for r.Leads() && !r.announced(group) {
			if r.announce(ctx, group) == nil {
				failpoint.Point("cluster.lead.announced")
				r.setClock()
				continue
			}
			if !wait.For(ctx, announceRetry) {
				return
			}
		}
	}
}

// announce proposes the entry that announces the current term, and waits for its result.
func (r *Replica) announce(ctx context.Context, group *raft.Raft) error {
	return r.proposeOwn(ctx, group, codec.AppendLead(nil, r.group.Range.First, r.group.Range.Last))
}

// Announce makes the other replicas apply committed entries at once, if this replica leads. They
// learn that an entry is committed from the next entry, or from Raft up to 2 × commitTimeout later.
func (r *Replica) Announce(ctx context.Context) {
	if group := r.raft.Load(); group != nil && group.State() == raft.Leader && r.announced(group) {
		_ = r.announce(ctx, group) // errors only delay the others
	}
}

// proposeOwn proposes one of the leader's own commands and waits for its result. The error is
// Raft's, the state machine's (a failed one applies nothing any more) or that of ctx.
func (r *Replica) proposeOwn(ctx context.Context, group *raft.Raft, command []byte) error {
	r.pending.Add(1) // before raft is loaded: Close waits for pending proposals
	if r.raft.Load() != group {
		r.pending.Add(-1)
		return raft.ErrRaftShutdown
	}
	future := group.Apply(command, enqueueTimeout)
	return wait.Until(ctx, func() error {
		defer r.pending.Add(-1)
		err := future.Error() // blocks as long as the group has no majority
		r.noteTransfer(err)
		if result, ok := future.Response().(fsm.Result); err == nil && ok {
			err = result.Err
		}
		return err
	})
}

// announced reports whether an entry of the current term has been applied.
func (r *Replica) announced(group *raft.Raft) bool {
	return r.machine.Position().LeadTerm == group.CurrentTerm()
}

// wakeWatches ends the watches that wait on this replica, since another leader has to serve them.
func (r *Replica) wakeWatches() {
	if r.data != nil {
		r.data.WakeWatchers()
	}
}
