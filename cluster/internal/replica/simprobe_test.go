package replica_test

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/manykv/manykv/cluster/internal/controller"
	"github.com/manykv/manykv/cluster/internal/leadership"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
	"github.com/manykv/manykv/transport/raftnet"
)

var errHeld = errors.New("the test does not allow this now")

// probe connects a starting process with the switches of probedCluster and probedNode.
func (n *probedNode) probe(part any) {
	switch cfg := part.(type) {
	case *replica.Config:
		cfg.OnStep(func(step string) {
			if !n.down.Load() {
				n.c.reached(n, step)
			}
		})
		network := raftNetwork{n, cfg.Net}
		cfg.Net.Sender = network
		cfg.Net.DialBulk = network.dialBulk
		cfg.Net.Refuses = network.refuses
	case *leadership.Config:
		n.set, n.peers = cfg.Replicas, cfg.Peers
		cfg.Disks = heldBalancing{n}
	case *controller.Config:
		cfg.Peers = heldSteps{cfg.Peers.(*peer.Nodes), n.c}
		cfg.Replicas = heldMoves{cfg.Replicas}
	case *transport.Config:
		handle := cfg.Handle
		cfg.Handle = func(ctx context.Context, from certs.Identity, method byte, request []byte) ([]byte, error) {
			if err := n.beforeCall(method, request); err != nil {
				return nil, err
			}
			if method == peer.MethodCopy && n.copiesHang.Load() {
				<-ctx.Done()
			}
			return handle(ctx, from, method, request)
		}
	}
}

func (n *probedNode) beforeCall(method byte, request []byte) error {
	switch c := n.c; {
	case method != peer.MethodCopy && method != peer.MethodVerify:
	case c.repairsHeld.Load():
		return errHeld
	case method == peer.MethodVerify && c.verifying != nil:
		shard, err := wire.DecodeShardRequest(request)
		c.verifying(n.id, shard)
		return err
	}
	return nil
}

// raftNetwork adds faults to the network of a node's replicas.
type raftNetwork struct {
	n     *probedNode
	inner raftnet.Config
}

// Send drops messages during a partition. TCP would deliver them after a short one.
func (r raftNetwork) Send(to string, queue transport.Queue, msg []byte) error {
	c := r.n.c
	if sending := c.sending.Load(); sending != nil {
		(*sending)(r.n)
	}
	if !c.connected(r.n.id) || !c.connected(sharding.NodeID(to)) {
		return nil
	}
	if delay := time.Duration(r.n.answerDelay.Load()); delay > 0 {
		time.AfterFunc(delay, func() { r.inner.Sender.Send(to, queue, msg) })
		return nil
	}
	return r.inner.Sender.Send(to, queue, msg)
}

func (r raftNetwork) refuses(shard uint32) error {
	if sharding.Shard(shard) != sharding.Meta && (r.n.full.Load() || shard == r.n.refused.Load()) {
		return errors.New("the disk is exhausted")
	}
	return r.inner.Refuses(shard)
}

func (r raftNetwork) dialBulk(ctx context.Context, to string) (net.Conn, error) {
	conn, err := r.inner.DialBulk(ctx, to)
	if limit := r.n.c.bulkBytes.Load(); err == nil && limit > 0 {
		conn = &breakingConn{conn, limit}
	}
	return conn, err
}

// breakingConn breaks after some bytes.
type breakingConn struct {
	net.Conn
	left int64
}

func (c *breakingConn) Write(p []byte) (int, error) {
	c.left -= int64(len(p))
	if c.left <= 0 {
		return 0, errors.Join(net.ErrClosed, c.Close())
	}
	return c.Conn.Write(p)
}

// heldBalancing makes a balancer obey probedCluster.balancing: it hands nothing over to exhausted nodes.
type heldBalancing struct{ n *probedNode }

func (h heldBalancing) Exhausted(id sharding.NodeID) bool {
	return id != h.n.id && !h.n.c.balancing.Load()
}

// heldSteps makes a controller obey probedCluster.stepsHeld.
type heldSteps struct {
	*peer.Nodes
	c *probedCluster
}

func (h heldSteps) CallLeader(ctx context.Context, s sharding.Shard, method byte, request []byte) (peer.Reply, error) {
	if h.c.stepsHeld.Load() && (method == peer.MethodSplit || method == peer.MethodReconfigure) {
		return peer.Reply{}, errHeld
	}
	return h.Nodes.CallLeader(ctx, s, method, request)
}

type metaReplicas interface {
	Meta() controller.Replica
	HearsMetaLeader() bool
}

// heldMoves gives a controller a withoutMoves.
type heldMoves struct{ metaReplicas }

func (h heldMoves) Meta() controller.Replica {
	if r := h.metaReplicas.Meta(); r != nil {
		return withoutMoves{r}
	}
	return nil
}

// withoutMoves keeps a controller from beginning moves, which would undo those of the script.
type withoutMoves struct{ controller.Replica }

func (r withoutMoves) Propose(ctx context.Context, commands [][]byte) ([]wire.Result, error) {
	if len(commands) > 0 && codec.KindOf(commands[0]) == codec.KindOf(catalogue.AppendMove(nil, 0, sharding.Move{})) {
		return nil, errHeld
	}
	return r.Replica.Propose(ctx, commands)
}
