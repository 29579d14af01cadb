package gossip

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/transport"
)

// network lets memberlist use the node's own transport: packets are authenticated by the gossip
// key, and streams by the nodes' certificates.
type network struct {
	trans    *transport.Transport
	keys     *memberlist.Keyring
	own      netip.AddrPort // this node's address; set by locate
	logger   *slog.Logger
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	ctx      context.Context // for the pump
	stop     context.CancelFunc
	dialing  context.Context // ends before ctx, so that no dial delays the node's exit
	endDials context.CancelFunc
	all      sync.WaitGroup
	pings    pings
}

var _ memberlist.NodeAwareTransport = (*network)(nil)

func newNetwork(trans *transport.Transport, keys *memberlist.Keyring, logger *slog.Logger) *network {
	g := &network{
		trans: trans, keys: keys, logger: logger,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
	}
	g.ctx, g.stop = context.WithCancel(context.Background())
	g.dialing, g.endDials = context.WithCancel(g.ctx)
	g.all.Go(g.pump)
	return g
}

// pump forwards packets and streams until Shutdown, or until the transport closes its channels.
func (g *network) pump() {
	for {
		select {
		case p, ok := <-g.trans.Packets():
			if !ok {
				return
			}
			if isCompressed(p.Data, g.keys.GetKeys()) {
				g.logger.Debug("gossip: dropped a compressed packet", "from", p.From)
				continue
			}
			select {
			case g.packets <- &memberlist.Packet{Buf: p.Data, From: p.From, Timestamp: p.At}:
			case <-g.ctx.Done():
				return
			}
		case c, ok := <-g.trans.Streams():
			if !ok {
				return
			}
			select {
			case g.streams <- c:
			case <-g.ctx.Done():
				if err := c.Close(); err != nil {
					g.logger.Debug("gossip: close a stream", "error", err)
				}
				return
			}
		case <-g.ctx.Done():
			return
		}
	}
}

// locate resolves the advertised address, before memberlist asks for it.
func (g *network) locate(advertised string) error {
	ctx, cancel := context.WithTimeout(g.dialing, streamTimeout)
	defer cancel()
	all, err := g.trans.Lookup(ctx, advertised)
	if err != nil {
		return err
	}
	g.own = slices.MinFunc(all, func(a, b netip.AddrPort) int { return remoteness(b.Addr()) - remoteness(a.Addr()) })
	return nil
}

// remoteness ranks an address by how likely other hosts can reach it. A host's own name often
// resolves to its loopback address as well, and an IPv4 address also reaches nodes that listen on
// IPv4 only.
func remoteness(a netip.Addr) (n int) {
	if !a.IsLoopback() {
		n += 2
	}
	if a.Is4() {
		n++
	}
	return n
}

// FinalAdvertiseAddr returns the IP address and port to advertise.
func (g *network) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return g.own.Addr().AsSlice(), int(g.own.Port()), nil
}

// lookUp resolves an address for memberlist's Join. If memberlist got the name, it would resolve it
// itself, which can take longer than a node may take to exit. A name that does not resolve in time
// is omitted until the next attempt.
func (g *network) lookUp(addr string, within time.Duration) (numbers []string) {
	ctx, cancel := context.WithTimeout(g.dialing, within)
	defer cancel()
	found, err := g.trans.Lookup(ctx, addr)
	if err != nil {
		g.logger.Debug("gossip: look up", "addr", addr, "error", err)
	}
	for _, at := range found {
		numbers = append(numbers, at.String())
	}
	return numbers
}

// WriteTo sends a packet. If a ping cannot be sent, memberlist only goes on to suspect its target
// if the error is an unwrapped *net.OpError of a UDP write. Whatever the cause, other nodes should
// then try to reach the target, so every failure gets that form.
func (g *network) WriteTo(b []byte, addr string) (time.Time, error) {
	sent := time.Now()
	if err := g.trans.WritePacket(b, addr); err != nil {
		return sent, &net.OpError{Op: "write", Net: "udp", Err: err}
	}
	return sent, nil
}

// WriteToAddress also sends packets to the address to which the node is connected. memberlist keeps
// the address that a node had when it started, but the address of its name may change.
func (g *network) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if !g.pings.note(b, g.keys.GetKeys()) {
		return time.Now(), net.ErrClosed // unlike an error of WriteTo, this ends a probe
	}
	at, err := g.WriteTo(b, a.Addr)
	if current := g.trans.ConnectedAt(a.Name); current != "" && current != a.Addr {
		return g.WriteTo(b, current)
	}
	return at, err
}

func (g *network) PacketCh() <-chan *memberlist.Packet { return g.packets }

func (g *network) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(g.dialing, timeout)
	defer cancel()
	conn, err := g.trans.DialStream(ctx, addr)
	if err != nil {
		return nil, err
	}

	// memberlist's SendReliable sets no deadline, and would wait for ever for a peer that hangs.
	if err := conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func (g *network) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return g.DialTimeout(cmp.Or(g.trans.ConnectedAt(a.Name), a.Addr), timeout)
}

func (g *network) StreamCh() <-chan net.Conn { return g.streams }

// Shutdown stops the pump, and ends memberlist's probes (pings.go). The node closes the transport.
func (g *network) Shutdown() error {
	g.stop()
	g.all.Wait()
	acks, err := g.pings.close(g.keys.GetPrimaryKey())
	for _, ack := range acks {
		g.packets <- ack // memberlist receives until its transport has shut down
	}
	return err
}
