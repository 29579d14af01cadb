package replica

import (
	"context"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A damaged replica cannot tell what it has acknowledged. So it starts over only if:
//
//  1. The shard has a confirmed leader, which has recently verified its state (verify.go).
//  2. A majority of that leader's voters, without this replica and without joining replicas, has committed
//     the leader's log. The leader's voters are also right during a move or a split, unlike the map's.
//  3. The same goes for this node's other replicas with rows in the same damaged table.
//
// The second condition is checked again after Raft has stopped. So damaged replicas of one shard
// take turns, and the shard can elect a leader throughout.

// commitWait is how long followers get to learn that the leader's log is committed.
const commitWait = 4 * commitTimeout

// startOver makes one attempt to drop the replica.
func (p *repair) startOver(ctx context.Context) error {
	group, err := p.damagedTogether()
	if group == nil {
		return err
	}
	sources := make([]repairSource, len(group))
	replaceable := func() bool {
		for i, member := range group {
			var missing string
			sources[i], missing = p.set.findSource(ctx, member)
			if missing != "" {
				p.replica.waitFor("%s of shard %d", missing, member.shard)
				return false
			}
		}
		return true
	}
	began := time.Now()
	if !replaceable() || !p.mayDelete(ctx, group, sources) {
		return nil
	}
	verified := slices.Clone(sources)
	unchanged := func() bool { return replaceable() && slices.Equal(sources, verified) }
	return p.onControl(ctx, func() error {
		if !unchanged() { // verifying takes long, and the shard may need this vote by now
			return nil
		}
		done, err := p.set.startOver(group, true, unchanged)
		if done {
			p.backOff(time.Since(began))
		}
		return err
	})
}

// findSource returns the leader from which a damaged replica can be rebuilt, or what is missing.
func (s *Set) findSource(ctx context.Context, r *Replica) (source repairSource, missing string) {
	m := s.cfg.Peers.Map()
	if m == nil || m.Group(r.shard) == nil {
		return repairSource{}, "the map"
	}
	status := s.leaderStatus(ctx, m.Group(r.shard))
	if status.Leader == "" {
		return repairSource{}, "an intact leader"
	}
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout+commitWait)
	defer cancel()
	// If the leader has lost its term since, this index covers all that could still be committed.
	confirmed, err := s.cfg.Peers.ReadIndex(ctx, status.Leader, r.shard)
	if err != nil {
		return repairSource{}, "an intact leader"
	}
	last := max(status.Last, confirmed, r.machine.Position().Index)
	// A node's name also stands for a lost data directory while that is being replaced.
	voters := slices.DeleteFunc(slices.Compact(slices.Clone(status.Voters)), func(id sharding.NodeID) bool {
		return slices.Contains(status.Nonvoters, id)
	})
	for {
		if intact, damaged := r.committedBy(ctx, m, voters, last); intact > 0 && 2*(intact+damaged) > len(status.Voters) {
			return repairSource{node: status.Leader, lastIntact: intact == 1}, ""
		}
		if !wait.For(ctx, qualifyTick) {
			return repairSource{}, "other replicas to form a majority"
		}
	}
}

// leaderStatus returns the status of a group's leader on another node, or the zero value.
func (s *Set) leaderStatus(ctx context.Context, g *sharding.Group) (leader coordinator.ShardStatus) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	nodes := g.Nodes()
	statuses := make([]coordinator.ShardStatus, len(nodes))
	wait.Each(slices.All(nodes), func(i int, id sharding.NodeID) {
		if id != s.cfg.Peers.Self().Name {
			statuses[i], _ = s.cfg.Peers.ReplicaStatus(ctx, id, g.Shard) // a silent node is no source
		}
	})
	for i := range statuses {
		if statuses[i].Role == "leader" && statuses[i].Term > leader.Term {
			leader = statuses[i]
		}
	}
	return leader
}
