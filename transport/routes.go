package transport

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// A peer's address may change, and the map, gossip or a name server may be late to report that. So
// a link tries all known addresses, and certificates prove which node is there. Since a node dials
// from the address on which it listens, the source address of its newest connection to us is one of
// them.

// nextRoute is how long one route is tried alone before the next one is started: as long as a
// handshake takes if no packet is lost.
const nextRoute = 200 * time.Millisecond

// route is an address and a carrier by which a peer may be reachable.
type route struct {
	addr    string
	carrier Carrier
}

// maxAddrs is how many addresses of a name one attempt tries. The next attempt begins with others.
const maxAddrs = 2

// routes returns the routes to a link's peer, best first.
func (l *link) routes(ctx context.Context, attempt int) (all []route) {
	addrs := l.t.candidateAddrs(l)
	if l.name == "" && l.t.cfg.Dial == nil {
		addrs = l.t.spread(ctx, addrs[0], attempt)
	}
	for _, carrier := range l.carriers() {
		for _, addr := range addrs {
			all = append(all, route{addr, carrier})
		}
	}
	return all
}

// spread returns addresses of a name, such as that of a service: any of its nodes will do, and some
// may be gone.
func (t *Transport) spread(ctx context.Context, name string, attempt int) []string {
	all, err := t.resolve(ctx, name)
	if err != nil || len(all) == 1 {
		return []string{name} // connectBy reports the error
	}
	addrs := make([]string, min(len(all), maxAddrs))
	for i := range addrs {
		addrs[i] = all[(attempt+i)%len(all)].String()
	}
	return addrs
}

// carriers returns the allowed carriers, better one first.
func (l *link) carriers() []Carrier {
	if l.t.cfg.Carrier != CarrierAuto {
		return []Carrier{l.t.cfg.Carrier}
	}
	return []Carrier{CarrierTCP, CarrierQUIC}
}

// refused records that the peer's host refuses TCP connections. If it accepted them before, the
// process there has ended. Callers that stop waiting before the attempt ends get err as the reason.
func (l *link) refused(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failure = err
	if l.byTCP {
		l.markAbsent()
	}
}

// minProbeInterval and maxProbeInterval limit the time between checks whether the better carrier works.
const (
	minProbeInterval = time.Second
	maxProbeInterval = time.Minute
)

// upgradeCarrier moves a link to a connection with the better carrier as soon as that works.
func (d *dialledConn) upgradeCarrier() {
	l := d.link
	better := l.carriers()[0]
	var pauses wait.Backoff
	for wait.For(d.session.Context(), wait.Jitter(pauses.Next(minProbeInterval, maxProbeInterval))) {
		if l.switchCarrier(d, better) {
			return
		}
	}
}

// switchCarrier replaces a connection with one of another carrier. The old one ends when its requests
// have been answered.
func (l *link) switchCarrier(old *dialledConn, carrier Carrier) bool {
	ctx, cancel := context.WithTimeout(l.ctx, maxDialWait) // nobody waits, and abandoned handshakes are wasted
	defer cancel()
	next, err := (&attempt{link: l}).connectBy(ctx, l.t.certs.Current(), route{*l.addr.Load(), carrier})
	if err != nil {
		return false
	}
	l.mu.Lock()
	current := l.conn == old && l.ctx.Err() == nil && next.isInCluster()
	if current {
		l.conn, l.byTCP = next, carrier == CarrierTCP
		l.fallback = fallback{needed: !l.byTCP}
	}
	l.mu.Unlock()
	if !current {
		next.end(codeClosed, "not used")
		return true
	}
	old.leaving.Store(true)
	if l.purpose != forBulk { // a bulk connection ends when it has been unused for a while, see retire
		old.dismiss("another carrier passes by now")
	}
	return true
}

// candidateAddrs returns the addresses at which a link's peer may be, most likely first.
func (t *Transport) candidateAddrs(l *link) []string {
	addrs := []string{*l.addr.Load()}
	if l.name == "" {
		return addrs
	}
	if from := t.callerAddr(l.name); from != "" {
		addrs = append(addrs, from)
	}
	if t.cfg.OtherAddrs != nil {
		addrs = append(addrs, t.cfg.OtherAddrs(l.name)...)
	}
	var distinct []string
	for _, addr := range addrs {
		if !slices.Contains(distinct, addr) {
			distinct = append(distinct, addr)
		}
	}
	return distinct
}

// callerAddr returns the address of a node, taken from its newest connection to us, or "" if
// there is none.
func (t *Transport) callerAddr(node string) string {
	t.mu.Lock()
	a := t.callers[node]
	t.mu.Unlock()
	if a == nil {
		return ""
	}
	return peerAddr(a.session)
}

// peerAddr returns the address at which the other side of a session accepts connections: nodes dial
// from there, or announce it. An IPv4-mapped IPv6 address is converted to the IPv4 address.
func peerAddr(s session) string {
	addr := s.RemoteAddr().String()
	if a, err := netip.ParseAddrPort(addr); err == nil {
		return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()).String()
	}
	return addr
}

// recheckConnections records the address from which a node calls, and checks our connections to its
// other addresses. If a process was killed and restarted at another address, connections to the old
// one look alive until idleWait has passed, and attempts to reach the old address may still be
// running.
func (t *Transport) recheckConnections(a *acceptedConn) {
	t.mu.Lock()
	last, from := t.callers[a.peer.Name], peerAddr(a.session)
	t.callers[a.peer.Name] = a
	links := t.linksTo(a.peer.Name)
	t.mu.Unlock()
	moved := last == nil || peerAddr(last.session) != from
	for _, l := range links {
		switch conn := l.up(); {
		case conn == nil && moved && *l.addr.Load() != from:
			l.restartAttempt()
		case conn != nil && peerAddr(conn.session) != from:
			t.goroutines.Go(func() { conn.prove(proofWait, "silent, and you called from another address") })
		}
	}
}
