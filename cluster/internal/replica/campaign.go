package replica

import (
	"context"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/raftnet"
)

// A group that was just founded, or whose nodes all restarted, has no leader. Raft's followers
// stand for election after an election time-out without a leader, in no particular order, and
// leadership moves to the preferred node only later (package leadership). To avoid
// that detour, this node's replica checks whether the others are running, and campaigns as soon as
// a majority is. An existing leader is not disturbed, since Raft asks for pre-votes before votes.
//
// A shard with data also waits until the map has this node's address: see package leadership. The
// meta group cannot wait for that, since it has to record the address.

const (
	// majorityWait limits the wait for a majority to the minimum time that the other voters wait.
	majorityWait = peer.ElectionTimeout
	// successionDelay is how long a voter waits for each voter before it among those that may succeed a
	// lost leader: an election takes a round trip and two syncs.
	successionDelay = 250 * time.Millisecond
	// campaignTick is the pause between two checks.
	campaignTick = 25 * time.Millisecond
	// newChildTick is that pause for the child of a split, for which writes are waiting.
	newChildTick = 2 * time.Millisecond
)

// preferredLeader returns the node that should lead a group, or "". A child that the map lacks lists its parent's leader first.
func (s *Set) preferredLeader(g *sharding.Group) sharding.NodeID {
	order := g.Replicas
	if m := s.cfg.Peers.Map(); m != nil && g.Shard != sharding.Meta && m.Group(g.Shard) != nil {
		order = m.Succession()[g.Shard]
	}
	if len(order) == 0 {
		return ""
	}
	return order[0]
}

func (r *Replica) isPreferredLeader() bool {
	return r.preferred == datadir.NodeOf(r.self) && r.Can().Vote
}

// initialElectionTimeout is the election time-out until campaignIfPreferred ends.
func (r *Replica) initialElectionTimeout() time.Duration {
	if r.isPreferredLeader() {
		return r.currentElectionTimeout() + majorityWait
	}
	return r.currentElectionTimeout()
}

// campaignIfPreferred waits until the replica has a leader, or may lead and a majority is running,
// or majorityWait has passed. Then it shortens the election time-out, which makes Raft campaign
// if there is no leader.
func (r *Replica) campaignIfPreferred(ctx context.Context, group *raft.Raft, tick time.Duration) {
	if !r.isPreferredLeader() {
		return
	}
	within, cancel := context.WithTimeout(ctx, majorityWait)
	defer cancel()
	for within.Err() == nil && r.Leader() == "" && (!r.atAddr() || !r.majorityRuns(within)) {
		wait.For(within, tick)
	}
	if ctx.Err() != nil {
		return
	}
	if err := r.reload(group); err != nil {
		r.logger.Error("could not shorten the election time-out", "error", err)
	}
}

// majorityRuns reports whether a majority of the voters has opened its replica.
func (r *Replica) majorityRuns(ctx context.Context) bool {
	voters := r.Voters()
	answers := make(chan bool, len(voters))
	for _, id := range voters {
		if id == r.self {
			answers <- true
			continue
		}
		r.leading.Go(func() {
			_, err := r.cfg.Peers.Progress(ctx, id, r.shard)
			answers <- err == nil
		})
	}
	running := 0
	for range voters {
		if <-answers {
			running++
		}
		if running > len(voters)/2 {
			return true
		}
	}
	return false
}

// CampaignInOrder stands for election when it is this replica's turn, unless another voter has done
// so by then.
func (r *Replica) CampaignInOrder(term uint64, place int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	group := r.raft.Load()
	trans := r.trans.Load()
	running := r.running
	if group == nil { // closed
		return
	}
	pause := time.Duration(place) * successionDelay
	if place > 0 && trans.Promised() > 0 { // the first voter also has to wait for the end of the lost leader's lease
		pause += raftnet.PromiseTime
	}
	r.leading.Go(func() {
		if !wait.For(running, pause) {
			return
		}
		if group.State() == raft.Follower && group.CurrentTerm() == term {
			r.logger.Info("the leader has exited, or is slow or drained: standing for election", "term", term+1)
			trans.Campaign()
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
	return lastEntry(group)
}

func lastEntry(group *raft.Raft) (index, term uint64) {
	stats := group.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // formatted by Raft
		return n
	}
	index, term = number("last_log_index"), number("last_log_term")
	if snapshot := number("last_snapshot_index"); snapshot > index {
		return snapshot, number("last_snapshot_term")
	}
	return index, term
}
