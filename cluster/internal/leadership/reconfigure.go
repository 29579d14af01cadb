package leadership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Changing the servers of a Raft group, on its leader. Every call takes one step from the current
// servers towards those that the map wants, and waits until that is committed. So Raft's rule of
// one change at a time holds for any number of callers. The next step depends only on the current
// configuration, not on earlier steps:
//
//   - A missing server is added without a vote, so that a majority never depends on a server
//     without data.
//   - It gets its vote when it has caught up (replica/caughtup.go).
//   - Only then is an unwanted server removed. If it leads, it transfers its leadership first.
//
// A server is a node with its data directory: if a node's directory was replaced, the server with
// the old one is unwanted, and the server with the new one is wanted.

// changingReplica is what the checks before a step need of a *replica.Replica.
type changingReplica interface {
	Shard() sharding.Shard
	MayCountOn(raft.ServerID, peer.Progress) error
}

// errWaiting means that the next step has to wait. The wrapping error says for what.
var errWaiting = errors.New("waiting")

// WantedServers returns the servers that a group should have, after the current move if there is
// one.
func WantedServers(m *sharding.Map, g *sharding.Group) []raft.ServerID {
	var want []raft.ServerID
	for _, id := range g.Nodes() {
		if node, ok := m.Node(id); ok && id != g.Removing {
			want = append(want, datadir.ServerOf(node))
		}
	}
	return want
}

// attainableServers is WantedServers, except that a move to one node does not wait for another one
// that was replaced, and went down before it got its vote. That replica can only be rebuilt after the move.
func (b *Balancer) attainableServers(m *sharding.Map, g *sharding.Group, voters []raft.ServerID) []raft.ServerID {
	return slices.DeleteFunc(WantedServers(m, g), func(id raft.ServerID) bool {
		node := datadir.NodeOf(id)
		return g.Adding != "" && node != g.Adding && !slices.Contains(voters, id) && b.cfg.Peers.Health().Nodes[node].IsDown()
	})
}

// ServeReconfigure takes a step for a shard that this node leads. It takes the wanted servers from
// this node's own map, of the requested epoch or newer, since the controller that sent the request
// may have been deposed meanwhile.
func (b *Balancer) ServeReconfigure(ctx context.Context, request []byte) ([]byte, error) {
	shard, epoch, err := peer.DecodeLeaderRequest(request)
	if err != nil {
		return nil, err
	}
	m := b.cfg.Peers.Map()
	if m == nil || m.Epoch < epoch {
		m = b.cfg.Peers.CatchUp(ctx, epoch)
		if m == nil {
			return b.cfg.Peers.Answer(shard, "", fmt.Errorf("node %s has no map of epoch %d yet", b.cfg.Peers.Self().Name, epoch))
		}
	}
	r := b.cfg.Replicas.Get(shard)
	if r == nil || !r.Leads() {
		return b.cfg.Peers.Answer(shard, "", peer.ErrNotLeader)
	}
	want := b.attainableServers(m, m.Group(shard), r.Voters())
	did, err := r.Reconfigure(ctx, want, func(ctx context.Context, have []raft.Server, c replica.Change) (did string, err error) {
		switch {
		case c.Op == raft.RemoveServer && c.Server == b.self():
			return b.leave(ctx, m, r, want)
		case c.Op != raft.RemoveServer:
			if err := b.checkServer(ctx, r, c); err != nil {
				return "", err
			}
		}
		return "", b.keepsMajority(ctx, r, have, c)
	})
	if err != nil || did == "" {
		return b.cfg.Peers.Answer(shard, "", err)
	}
	b.cfg.Logger.Info("reconfigured", "shard", shard, "step", did)
	return peer.Reply{Kind: peer.ReplyStep, Text: did}.Append(nil), nil
}

// checkServer returns why a server cannot be added or get its vote yet, or nil. If a server without a
// running replica were added, Raft would back off for seconds.
func (b *Balancer) checkServer(ctx context.Context, r changingReplica, c replica.Change) error {
	var err error
	if c.Op == raft.AddNonvoter {
		_, err = b.cfg.Peers.Progress(ctx, c.Server, r.Shard())
	} else {
		err = b.mayVote(ctx, c.Server, r)
	}
	if err != nil {
		return fmt.Errorf("%w before %s: %w", errWaiting, c, err)
	}
	return nil
}

// mayVote returns why a server does not count towards a majority now, or nil.
func (b *Balancer) mayVote(ctx context.Context, server raft.ServerID, r changingReplica) error {
	if server == b.self() {
		return nil
	}
	p, err := b.cfg.Peers.Progress(ctx, server, r.Shard())
	if err != nil {
		return err
	}
	return r.MayCountOn(server, p)
}

// keepsMajority returns an error if a change must wait because the remaining voters would have no
// majority to commit it or to elect a leader. It asks all of them concurrently.
func (b *Balancer) keepsMajority(ctx context.Context, r changingReplica, have []raft.Server, c replica.Change) error {
	voters := c.VotersAfter(have)
	missing := make([]error, len(voters))
	wait.Each(slices.All(voters), func(i int, id raft.ServerID) { missing[i] = b.mayVote(ctx, id, r) })
	ready, why := 0, ""
	for _, err := range missing {
		if err == nil {
			ready++
		} else if why == "" {
			why = err.Error()
		}
	}
	if ready <= len(voters)/2 {
		return fmt.Errorf("%w before %s: only %d of %d voters would be available: %s", errWaiting, c, ready, len(voters), why)
	}
	return nil
}

// leave transfers a group's leadership to a voter that stays. That voter then takes the next
// step.
func (b *Balancer) leave(ctx context.Context, m *sharding.Map, r *replica.Replica, want []raft.ServerID) (did string, err error) {
	if b.awaitsSnapshot(m, r) {
		return "", fmt.Errorf("%w until a snapshot has been sent", errWaiting)
	}
	to, err := b.bestSuccessor(ctx, m, r, handover{reason: leaving, staying: want})
	if err != nil {
		return "", fmt.Errorf("%w for a voter to hand over to: %w", errWaiting, err)
	}
	return fmt.Sprintf("handing over to %s", to), r.HandOver(ctx, to)
}
