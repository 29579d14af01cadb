package memnet

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// redialAfter is when a kernel repeats a request for a connection that got no answer.
	redialAfter = time.Second
	// backlog is the number of connections that may wait for Accept.
	backlog = 256
	// firstFreePort is below the ports that listeners get if they ask for any.
	firstFreePort = 20000
	// firstDialPort is the lowest port of outgoing connections.
	firstDialPort = 1 << 15
)

// Process owns ports and connections on a host.
type Process struct {
	net    *Network
	host   netip.Addr
	killed bool
}

// NewProcess starts a process on a host.
func (n *Network) NewProcess(host netip.Addr) *Process { return &Process{net: n, host: host} }

// Kill frees the ports of the process and closes its connections, as a kernel would. Its goroutines
// may continue, but reach nobody.
func (p *Process) Kill() {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	p.killed = true
	for addr, l := range n.listeners {
		if l.owner == p {
			delete(n.listeners, addr)
		}
	}
	for addr, s := range n.sockets {
		if s.owner == p {
			delete(n.sockets, addr)
		}
	}
	for c := range n.conns {
		if c.owner == p {
			c.close()
		}
	}
}

// Dial opens a connection to an IP address and port.
func (p *Process) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	p.net.mu.Lock()
	_, travel := p.net.timing(between(p.host, to.Addr()), 0)
	p.net.mu.Unlock()
	for pause := 2 * travel; wait.For(ctx, pause); pause = redialAfter {
		switch c, answered := p.connect(to); {
		case c != nil:
			return c, nil
		case answered:
			return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
		}
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
}

// connect makes one attempt. An answer without a connection is a refusal.
func (p *Process) connect(to netip.AddrPort) (_ *conn, answered bool) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.killed || n.isCut(between(p.host, to.Addr())) {
		return nil, false
	}
	l := n.listeners[to]
	if l == nil || len(l.waiting) == backlog {
		return nil, true
	}
	n.dialled++
	from := netip.AddrPortFrom(p.host, firstDialPort|n.dialled)
	near, far := p.newConn(from, to), l.owner.newConn(to, from)
	near.peer, far.peer = far, near
	l.waiting <- far
	return near, true
}

// Listen accepts connections at an IP address and port.
func (p *Process) Listen(address string) (net.Listener, error) {
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	addr = p.net.bind(addr)
	if p.killed || p.net.listeners[addr] != nil {
		return nil, syscall.EADDRINUSE
	}
	l := &listener{owner: p, addr: addr, waiting: make(chan *conn, backlog)}
	p.net.listeners[addr] = l
	return l, nil
}

type listener struct {
	owner   *Process
	addr    netip.AddrPort
	waiting chan *conn
	closed  bool
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.waiting; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	n := l.owner.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	l.closed = true
	if n.listeners[l.addr] == l {
		delete(n.listeners, l.addr)
	}
	close(l.waiting)
	for c := range l.waiting {
		c.close()
	}
	return nil
}
