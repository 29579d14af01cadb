package controller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// A shard makes one move at a time, and so does a node. Healing and removals are moves too, so a move
// must never wait for something that only another move can bring about:
//
//	the move waits for                    what happens
//	a receiver that cannot take it        it is cancelled, unless the shard needs that receiver's vote
//	a copy that is no longer needed       it is cancelled
//	a node that is lost or being removed  it removes that node's replica instead
//	a replacement that is down            the leader goes on without it (leadership/reconfigure.go)
//	anything else but its copy            it is stalled, and leaves its nodes to other moves

// reviewEvery is how often the nodes of a waiting move are asked for their status.
const reviewEvery = 10 * time.Second

// unblock examines a move that waits. If it changes the move, it returns a description.
func (p *placer) unblock(ctx context.Context, m *sharding.Map, g *sharding.Group) (description string, err error) {
	nodes := p.c.statuses(ctx, g.Nodes())
	leader := leaderAmong(nodes, g.Shard)
	copying := leader != nil && g.Adding != "" && !slices.Contains(leader.Voters, g.Adding)
	p.note(p.stalled, g.Shard, !copying)
	if leader == nil { // the receiver may have the only copy by now
		return "", nil
	}
	why := p.c.whyCancel(m, g.Adding, nodes...)
	if copying && addsSurplus(m, g) {
		why = "it has enough replicas"
	}
	if why != "" && (copying || hasMajorityWithout(nodes, leader, g.Adding)) {
		return fmt.Sprintf("cancelling the move of shard %d: %s", g.Shard, why),
			p.conclude(ctx, g, func(epoch uint64) []byte { return catalogue.AppendAbort(nil, epoch, g.Shard) })
	}
	view, _ := p.c.observedHealth()
	writtenOff := func(id sharding.NodeID) bool { return p.c.writtenOff(m, view, id) }
	i := slices.IndexFunc(g.Replicas, writtenOff)
	if copying || i < 0 || writtenOff(g.Removing) || !slices.Contains(leader.Voters, g.Removing) {
		return "", nil
	}
	mv := sharding.Move{Shard: g.Shard, Adding: g.Adding, Removing: g.Replicas[i]}
	return fmt.Sprintf("moving %s first", mv), p.changeGroup(ctx, g, func(m *sharding.Map) error { return p.c.replaceMove(ctx, m, mv) })
}

// whyCancel returns why the move of a replica to a node cannot finish, or "".
func (c *Controller) whyCancel(m *sharding.Map, receiver sharding.NodeID, reports ...*coordinator.NodeStatus) string {
	view, _ := c.observedHealth()
	switch {
	case c.abandoned(m, view, receiver):
		return fmt.Sprintf("node %s is unreachable", receiver)
	case c.cfg.Disks.Exhausted(receiver):
		return fmt.Sprintf("the disk of node %s is full", receiver)
	case slices.ContainsFunc(reports, func(n *coordinator.NodeStatus) bool { return n.Node == receiver && n.DiskFailing != "" }):
		return fmt.Sprintf("the disk of node %s keeps failing", receiver)
	}
	return ""
}

// replaceMove cancels a shard's move and begins another. The receiver keeps its replica in
// between, because it votes (replica.Set.DropSurplus). The caller holds the map.
func (c *Controller) replaceMove(ctx context.Context, m *sharding.Map, mv sharding.Move) error {
	cancelled, err := m.WithAbort(mv.Shard)
	if err != nil {
		return err
	}
	if _, err := cancelled.WithMove(mv); err != nil {
		return err
	}
	results, err := c.decideAll(ctx, [][]byte{catalogue.AppendAbort(nil, m.Epoch, mv.Shard), catalogue.AppendMove(nil, cancelled.Epoch, mv)})
	if err != nil {
		return err
	}
	return results[1].Code.Err(results[1].Detail)
}

// statuses asks nodes for their status, and returns the answers that arrive soon.
func (c *Controller) statuses(ctx context.Context, ids []sharding.NodeID) []*coordinator.NodeStatus {
	ctx, cancel := context.WithTimeout(ctx, peer.CallTimeout)
	defer cancel()
	nodes := make([]*coordinator.NodeStatus, len(ids))
	wait.Each(slices.All(ids), func(i int, id sharding.NodeID) {
		if !c.reachable(id) {
			return
		}
		if status, err := c.status(ctx, id); err == nil {
			nodes[i] = &status
		}
	})
	return slices.DeleteFunc(nodes, func(n *coordinator.NodeStatus) bool { return n == nil })
}

// replicaOn returns the status of a node's replica of a shard, or nil.
func replicaOn(node *coordinator.NodeStatus, s sharding.Shard) *coordinator.ShardStatus {
	for i := range node.Shards {
		if node.Shards[i].Shard == s {
			return &node.Shards[i]
		}
	}
	return nil
}

// leaderAmong returns the status of a shard's latest leader, or nil.
func leaderAmong(nodes []*coordinator.NodeStatus, s sharding.Shard) (leader *coordinator.ShardStatus) {
	for _, node := range nodes {
		if r := replicaOn(node, s); r != nil && r.Role == "leader" && (leader == nil || r.Term > leader.Term) {
			leader = r
		}
	}
	return leader
}

// hasMajorityWithout reports whether a leader's group keeps a healthy majority if a voter drops its replica.
func hasMajorityWithout(nodes []*coordinator.NodeStatus, leader *coordinator.ShardStatus, voter sharding.NodeID) bool {
	healthy := 0
	for _, node := range nodes {
		if r := replicaOn(node, leader.Shard); r != nil && r.HealthyVoter() && node.Node != voter && slices.Contains(leader.Voters, node.Node) {
			healthy++
		}
	}
	return 2*healthy > len(leader.Voters)
}
