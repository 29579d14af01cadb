package replica

import (
	"context"

	"github.com/hashicorp/raft"
)

// stepDownIfHalted begins to hand a halted leader's group to a voter that can serve it.
func (r *Replica) stepDownIfHalted() {
	if r.Can().Lead || !r.raftLeads() {
		return
	}
	r.startOnce(&r.steppingDown, func(ctx context.Context) {
		r.wakeWatches()
		if to := r.servingSuccessor(ctx); to != "" {
			ctx, cancel := context.WithTimeout(ctx, stepTimeout)
			defer cancel()
			r.noteTransfer(r.HandOver(ctx, to)) // the next call tries again
		}
	})
}

// servingSuccessor returns the voter that has committed the most among those that may lead, or "".
func (r *Replica) servingSuccessor(ctx context.Context) (best raft.ServerID) {
	voters := r.Voters()
	var commit uint64
	// Repeated transfers to a voter that receives no entries get stuck (hashicorp/raft#696). So after a
	// failed one, or if other disks may be full too, the voter must have caught up. A commit index of 0 only means
	// that no majority has answered since the start.
	if state := r.State(); r.condition().passive || r.failedHandover.Load() == state.Term {
		commit = max(state.Commit, 1)
	}
	for i, p := range r.progressOf(ctx, voters) {
		if p != nil && p.MayLead() && p.Commit >= commit {
			best, commit = voters[i], p.Commit
		}
	}
	return best
}
