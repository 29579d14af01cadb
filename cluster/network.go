package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// network gives the packages access to the transport, which is created after them.
type network struct{ n *Node }

func (t network) Call(ctx context.Context, to sharding.NodeID, method byte, request []byte) ([]byte, error) {
	if err := t.n.checkYielded(); err != nil {
		return nil, fmt.Errorf("%w: %w: %w", transport.ErrNotSent, transport.ErrReplaced, err)
	}
	return t.n.trans.Call(ctx, string(to), method, request)
}

// Serve serves a call of this node to itself.
func (t network) Serve(ctx context.Context, method byte, request []byte) ([]byte, error) {
	return t.n.handle(ctx, t.n.trans.Self(), method, request)
}

func (t network) Connected(id sharding.NodeID) bool { return t.n.trans.CarrierTo(string(id)) != "" }

func (t network) CallAddr(ctx context.Context, addr string, method byte, request []byte) ([]byte, certs.Identity, error) {
	return t.n.trans.CallAddr(ctx, addr, method, request)
}

func (t network) Lookup(ctx context.Context, addr string) ([]netip.AddrPort, error) {
	return t.n.trans.Lookup(ctx, addr)
}

// Send carries Raft's messages, which include all votes and acknowledgements.
func (t network) Send(to string, queue transport.Queue, msg []byte) error {
	if !t.n.member.AcceptedBy(sharding.NodeID(to)) || t.n.member.Yielded() != "" {
		return errNotAccepted
	}
	return t.n.trans.SendAndRecycle(to, queue, msg)
}

func (t network) DialBulk(ctx context.Context, node string) (net.Conn, error) {
	if err := t.n.checkYielded(); err != nil {
		return nil, err
	}
	return t.n.trans.DialBulk(ctx, node)
}

func (t network) Gone(ctx context.Context, node string) bool { return t.n.trans.Gone(ctx, node) }

func (t network) Congested() bool { return t.n.vitals.Congested() }

func (t network) OnProbation(id sharding.NodeID) bool {
	return t.n.replicas.Net.OnProbation(string(id))
}

func (t network) Patience(limit time.Duration) time.Duration { return t.n.replicas.Net.Patience(limit) }

func (t network) SetCluster(id uint64) { t.n.trans.SetCluster(id) }

func (t network) Caller(state *tls.ConnectionState) (certs.Identity, error) {
	return t.n.trans.Caller(state)
}

func (t network) RequirePeers(version int) error { return t.n.trans.RequirePeers(version) }
