package replica

import (
	"context"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/transport/raftnet"
)

// A group that was just founded, or whose nodes all restarted, has no leader. Its voters look for one after a second
// (raftnet/poll.go). The preferred one does so at once, so that the leadership need not move to it later. An existing
// leader is not disturbed, since the others refuse their pre-votes.
//
// A shard with data also waits until the map has this node's address: see package leadership. The
// meta group cannot wait for that, since it has to record the address.

const (
	// addressWait limits that wait to the time that the other voters wait.
	addressWait = time.Second
	// addressTick is the pause between two checks.
	addressTick = 25 * time.Millisecond
	// successionDelay is how long a voter waits for each voter before it among those that may succeed a
	// lost leader: until that one's request for votes has arrived.
	successionDelay = 250 * time.Millisecond
)

// succession returns the nodes in the order in which they should lead the group. A child that the map lacks lists its
// parent's leader first.
func (r *Replica) succession() (nodes []string) {
	order := r.group.Replicas
	if m := r.cfg.Peers.Map(); m != nil && m.Group(r.shard) != nil {
		order = m.Succession()[r.shard]
	}
	for _, id := range order {
		nodes = append(nodes, string(id))
	}
	return nodes
}

// campaignIfPreferred lets the preferred leader look for a majority as soon as callers can find it.
func (r *Replica) campaignIfPreferred(ctx context.Context, trans *raftnet.Group) {
	if slices.Index(r.succession(), string(datadir.NodeOf(r.self))) != 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, addressWait)
	defer cancel()
	for !r.atAddr() {
		if r.Leader() != "" || !wait.For(ctx, addressTick) {
			return
		}
	}
	trans.SeekLeader()
}

// CampaignInOrder stands for election when it is this replica's turn, unless another voter has done
// so by then.
func (r *Replica) CampaignInOrder(term uint64, place int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	trans := r.trans.Load()
	running := r.running
	if r.raft.Load() == nil { // closed
		return
	}
	pause := time.Duration(place) * successionDelay
	if place > 0 && trans.Promised() > 0 { // the first voter also has to wait for the end of the lost leader's lease
		pause += raftnet.PromiseTime
	}
	r.leading.Go(func() {
		if wait.For(running, pause) && trans.Campaign(term) {
			r.logger.Info("the leader has exited, or is slow or drained: standing for election", "term", term+1)
		}
	})
}

// LastEntry returns the last entry of the replica's log, or of its snapshot. It returns zeros if
// callers would not find this node, which then lets others succeed a lost leader.
func (r *Replica) LastEntry() (index, term uint64) {
	group := r.raft.Load()
	if group == nil || !r.atAddr() {
		return 0, 0
	}
	return raftnet.LastEntry(group)
}
