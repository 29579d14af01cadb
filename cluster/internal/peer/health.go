package peer

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// Health returns the newest view of the nodes' health that this node has.
func (n *Nodes) Health() health.View { return n.cfg.Coordinator.Health() }

// ServeHealth returns the view of the nodes' health if it is newer than the caller's, else nothing.
func (n *Nodes) ServeHealth(request []byte) ([]byte, error) {
	d := codec.NewDecoder(request)
	version := d.U64()
	v := n.Health()
	if err := d.Finish(); err != nil || v.Version <= version {
		return nil, err
	}
	return v.Append(nil), nil
}

// AskHealth sends a request of wire.MethodHealth to a random node of the meta group. Those nodes ask
// each other too, because a slow node's own replica may be the last to learn that it is slow.
func (n *Nodes) AskHealth(ctx context.Context, request []byte) ([]byte, error) {
	m := n.Map()
	if m == nil || n.cfg.Replicas.Leader(sharding.Meta) == n.cfg.Self.Name {
		return nil, nil
	}
	others := slices.DeleteFunc(slices.Clone(m.Meta.Replicas), func(id sharding.NodeID) bool {
		return id == n.cfg.Self.Name || !n.Reachable(id)
	})
	if len(others) == 0 {
		return nil, nil
	}
	return n.Call(ctx, others[rand.N(len(others))], wire.MethodHealth, request)
}

// ProbeTargets returns the peers whose links this node measures.
func (n *Nodes) ProbeTargets() []sharding.NodeID {
	m := n.Map()
	if m == nil {
		return nil
	}
	return health.ProbeTargets(m, n.Health(), n.cfg.Self.Name)
}
