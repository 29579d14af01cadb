package replica

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/transport/raftnet"
)

// transferStuck is how long Raft may refuse proposals because of a transfer before the group is restarted. A transfer
// that outlasts Raft's own limit never ends (hashicorp/raft#696).
const transferStuck = raftnet.TransferTimeout + peer.ConfirmTimeout

// noteTransfer records since when Raft has refused proposals because of a leadership transfer.
func (r *Replica) noteTransfer(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		if r.transferring.Load() != 0 {
			r.transferring.Store(0)
		}
		return
	}
	r.transferring.CompareAndSwap(0, max(1, int64(time.Since(r.started))))
}

// restartReason returns why Raft must be restarted, or "".
func (r *Replica) restartReason(ctx context.Context) string {
	switch {
	case !r.Can().Store:
		if r.raft.Load() != nil {
			return "its log is damaged"
		}
	case r.hasLostEntry():
		return "an entry of its log is damaged"
	case r.snapshots.Conflicts():
		return "its log conflicts with a snapshot and must be truncated"
	case r.stuck(ctx):
		return "a leadership transfer is stuck"
	}
	return ""
}

// stuck reports whether a leadership transfer is stuck. The recorded time alone does not prove it,
// since it stays until the next proposal after a transfer. So stuck makes a proposal.
func (r *Replica) stuck(ctx context.Context) bool {
	since := r.transferring.Load()
	if since == 0 || time.Since(r.started)-time.Duration(since) < transferStuck {
		return false
	}
	group := r.raft.Load()
	if group == nil || group.State() != raft.Leader {
		r.transferring.Store(0)
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout)
	defer cancel()
	return errors.Is(r.announce(ctx, group), raft.ErrLeadershipTransferInProgress)
}
