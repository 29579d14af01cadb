package replica

import (
	"context"
)

// stepDownIfHalted begins to hand a halted leader's group to a voter that can serve it.
func (r *Replica) stepDownIfHalted() {
	if r.Can().Lead || !r.raftLeads() {
		return
	}
	r.startOnce(&r.steppingDown, func(ctx context.Context) {
		r.wakeWatches()
		if to := r.cfg.Leadership.Successor(ctx, r, r.minSuccessorCommit()); to != "" {
			r.noteTransfer(r.HandOver(ctx, to)) // the next call tries again
		}
	})
}

// minSuccessorCommit returns the commit index that a voter needs to succeed a leader that cannot serve.
//
// Repeated transfers to a voter that receives no entries get stuck (hashicorp/raft#696). So after a
// failed one, or if other disks may be full too, the voter must have every committed entry.
func (r *Replica) minSuccessorCommit() uint64 {
	if state := r.State(); r.condition().passive || r.failedHandover.Load() == state.Term {
		return max(state.Commit, 1) // 0 only means that no majority has answered since the start
	}
	return 0
}
