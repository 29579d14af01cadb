package memnet

import (
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// silenceLimit is how long a connection survives a cut, like the keep-alives of package transport.
const silenceLimit = 3 * time.Second

// Link describes the way between two healthy hosts.
type Link struct {
	Latency   time.Duration // in each direction
	Bandwidth int           // bytes per second of each connection
}

// Network connects hosts, which it knows by their addresses.
type Network struct {
	healthy Link

	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	sockets   map[netip.AddrPort]*socket
	conns     map[*conn]struct{}
	cuts      map[link]int // the number of faults that cut each link
	slowdowns map[netip.Addr]Slowdown
	dialled   uint16 // the number of connections so far, from which their ports are derived
	bound     uint16 // the number of listeners and sockets that have asked for any port
}

// link is a pair of hosts, the lower address first.
type link [2]netip.Addr

func between(a, b netip.Addr) link {
	if b.Less(a) {
		return link{b, a}
	}
	return link{a, b}
}

// Slowdown applies to all links of a host. The zero value is a healthy host.
type Slowdown struct {
	Delay     time.Duration // added in each direction
	Bandwidth int           // bytes per second of each connection; 0: as usual
}

// New returns a network without faults.
func New(healthy Link) *Network {
	return &Network{
		healthy:   healthy,
		listeners: make(map[netip.AddrPort]*listener),
		sockets:   make(map[netip.AddrPort]*socket),
		conns:     make(map[*conn]struct{}),
		cuts:      make(map[link]int),
		slowdowns: make(map[netip.Addr]Slowdown),
	}
}

// Cut separates two hosts until heal is called, which must happen at most once. Cuts may overlap.
func (n *Network) Cut(a, b netip.Addr) (heal func()) {
	l := between(a, b)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[l]++
	silence := time.AfterFunc(silenceLimit, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		for c := range n.conns {
			if c.link == l {
				c.fail(syscall.ETIMEDOUT)
			}
		}
	})
	return func() {
		silence.Stop()
		n.mu.Lock()
		defer n.mu.Unlock()
		n.cuts[l]--
		if n.cuts[l] == 0 {
			delete(n.cuts, l)
		}
		for c := range n.conns {
			c.reader.wake()
		}
	}
}

// SlowDown replaces the slowdown of a host.
func (n *Network) SlowDown(host netip.Addr, s Slowdown) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.slowdowns[host] = s
}

// bind replaces the port 0 with one that the network has not handed out before. The caller holds mu.
func (n *Network) bind(addr netip.AddrPort) netip.AddrPort {
	if addr.Port() != 0 {
		return addr
	}
	n.bound++
	return netip.AddrPortFrom(addr.Addr(), firstFreePort+n.bound)
}

// IsCut reports whether two hosts are separated.
func (n *Network) IsCut(a, b netip.Addr) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isCut(between(a, b))
}

// RoundTrip returns how long a request of some bytes and its empty answer take between two hosts.
func (n *Network) RoundTrip(a, b netip.Addr, bytes int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	sending, travel := n.timing(between(a, b), bytes)
	return sending + 2*travel
}

func (n *Network) isCut(l link) bool { return n.cuts[l] > 0 }

// timing returns how long a link needs to send some bytes, and how long they then travel.
func (n *Network) timing(l link, bytes int) (sending, travel time.Duration) {
	rate, travel := n.healthy.Bandwidth, n.healthy.Latency
	for _, host := range l {
		s := n.slowdowns[host]
		travel += s.Delay
		if s.Bandwidth > 0 {
			rate = min(rate, s.Bandwidth)
		}
	}
	return time.Second * time.Duration(bytes) / time.Duration(rate), travel
}

// waiter is where a goroutine waits for one direction of a connection or socket.
type waiter struct {
	woken    chan struct{}
	timer    *time.Timer
	deadline time.Time
}

func newWaiter() waiter { return waiter{woken: make(chan struct{}, 1), timer: time.NewTimer(0)} }

func (w *waiter) wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

func (w *waiter) expired() bool { return !w.deadline.IsZero() && !time.Now().Before(w.deadline) }

// wait releases the mutex until the waiter is woken, its deadline passes, or the given time comes, if any.
func (n *Network) wait(w *waiter, until time.Time) {
	if until.IsZero() || !w.deadline.IsZero() && w.deadline.Before(until) {
		until = w.deadline
	}
	n.mu.Unlock()
	defer n.mu.Lock()
	if until.IsZero() {
		<-w.woken
		return
	}
	w.timer.Reset(time.Until(until))
	select {
	case <-w.woken:
	case <-w.timer.C:
	}
}

func (n *Network) setDeadline(at time.Time, waiters ...*waiter) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range waiters {
		w.deadline = at
		w.wake()
	}
	return nil
}
