package gossip

import (
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// simNet connects memberlists in memory, without delay or loss, and counts what they send.
type simNet struct {
	hosts          sync.Map // address → *simHost
	bytes, packets atomic.Int64
}

// simHost is a memberlist.Transport.
type simHost struct {
	net     *simNet
	addr    *net.UDPAddr
	packets chan *memberlist.Packet
	streams chan net.Conn
}

func (n *simNet) host(i int) *simHost {
	const socketBuffer = 256 // packets
	h := &simHost{
		net: n, addr: &net.UDPAddr{IP: net.IPv4(10, 0, 0, byte(i+1)), Port: 7400},
		packets: make(chan *memberlist.Packet, socketBuffer), streams: make(chan net.Conn),
	}
	n.hosts.Store(h.addr.String(), h)
	return h
}

// peer returns the host at an address if both it and this one are connected, else nil.
func (h *simHost) peer(addr string) *simHost {
	_, connected := h.net.hosts.Load(h.addr.String())
	if to, ok := h.net.hosts.Load(addr); ok && connected {
		return to.(*simHost)
	}
	return nil
}

func (h *simHost) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return h.addr.IP, h.addr.Port, nil
}

func (h *simHost) WriteTo(b []byte, addr string) (time.Time, error) {
	h.net.bytes.Add(int64(len(b)))
	h.net.packets.Add(1)
	if to := h.peer(addr); to != nil {
		select {
		case to.packets <- &memberlist.Packet{Buf: slices.Clone(b), From: h.addr, Timestamp: time.Now()}:
		default:
		}
	}
	return time.Now(), nil
}

func (h *simHost) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	var streams chan net.Conn
	if to := h.peer(addr); to != nil {
		streams = to.streams
	}
	near, far := net.Pipe()
	select {
	case streams <- countedConn{far, h.net}:
		return countedConn{near, h.net}, nil
	case <-time.After(timeout):
		return nil, errors.New("no answer")
	}
}

func (h *simHost) PacketCh() <-chan *memberlist.Packet { return h.packets }
func (h *simHost) StreamCh() <-chan net.Conn           { return h.streams }

// Shutdown disconnects the host.
func (h *simHost) Shutdown() error {
	h.net.hosts.Delete(h.addr.String())
	return nil
}

type countedConn struct {
	net.Conn
	net *simNet
}

func (c countedConn) Write(b []byte) (int, error) {
	c.net.bytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}
