package memnet

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// socket sends and receives packets. One goroutine at a time may read.
type socket struct {
	net      *Network
	owner    *Process
	addr     netip.AddrPort
	reader   waiter
	incoming []packet
	closed   bool
}

type packet struct {
	data []byte
	from net.Addr
}

// ListenPacket opens a socket at an IP address and port.
func (p *Process) ListenPacket(address string) (net.PacketConn, error) {
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	addr = p.net.bind(addr)
	if p.killed || p.net.sockets[addr] != nil {
		return nil, syscall.EADDRINUSE
	}
	s := &socket{net: p.net, owner: p, addr: addr, reader: newWaiter()}
	p.net.sockets[addr] = s
	return s, nil
}

func (s *socket) ReadFrom(b []byte) (int, net.Addr, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for {
		switch {
		case s.closed:
			return 0, nil, net.ErrClosed
		case s.reader.expired():
			return 0, nil, os.ErrDeadlineExceeded
		case len(s.incoming) > 0:
			p := s.incoming[0]
			s.incoming = s.incoming[1:]
			return copy(b, p.data), p.from, nil
		}
		s.net.wait(&s.reader, time.Time{})
	}
}

func (s *socket) WriteTo(b []byte, addr net.Addr) (int, error) {
	to, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return 0, err
	}
	n, l := s.net, between(s.addr.Addr(), to.Addr())
	n.mu.Lock()
	defer n.mu.Unlock()
	receiver := n.sockets[to]
	if receiver == nil || s.owner.killed || n.isCut(l) {
		return len(b), nil
	}
	p := packet{bytes.Clone(b), s.LocalAddr()}
	_, travel := n.timing(l, len(b))
	time.AfterFunc(travel, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		receiver.incoming = append(receiver.incoming, p)
		receiver.reader.wake()
	})
	return len(b), nil
}

func (s *socket) Close() error {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	if s.net.sockets[s.addr] == s {
		delete(s.net.sockets, s.addr)
	}
	s.closed = true
	s.reader.wake()
	return nil
}

func (s *socket) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(s.addr) }

func (s *socket) SetDeadline(at time.Time) error     { return s.SetReadDeadline(at) }
func (s *socket) SetReadDeadline(at time.Time) error { return s.net.setDeadline(at, &s.reader) }

// SetWriteDeadline does nothing, because writes never wait.
func (s *socket) SetWriteDeadline(time.Time) error { return nil }
