package transport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/wait"
)

// errLinkClosed means that the peer has another address now, and the caller must get its link
// again.
var errLinkClosed = errors.New("link closed")

// purpose is what a link is for. Each purpose has its own connection to a peer, so that none waits
// for another.
type purpose uint8

const (
	forRequests purpose = iota // requests, and QueueData between nodes
	forControl                 // QueueControl and the streams of gossip
	forBulk                    // bulk streams
)

func (l Queue) purpose() purpose {
	if l == QueueControl {
		return forControl
	}
	return forRequests
}

// linkKey identifies a link: to a node by its name, or to any node at an address.
type linkKey struct {
	purpose
	node, addr string
}

// link connects us to one peer for one purpose. It has at most one connection, and at most one
// goroutine that dials it, however many callers want it. It dials only while somebody wants a
// connection.
type link struct {
	t *Transport
	purpose
	addr atomic.Pointer[string]
	name string // "": any node at addr

	ctx    context.Context // ended by close
	cancel context.CancelFunc

	mu         sync.Mutex
	conn       *dialledConn  // nil: not connected
	dialing    bool          // the dialling goroutine is running
	waiting    int           // callers waiting in get
	wanted     bool          // a caller that no longer waits has asked for a connection since the last attempt
	changed    chan struct{} // closed and replaced at every change for which callers wait
	refusal    error         // an identity error, which callers get until the next attempt is due
	byTCP      bool          // the last connection used TCP
	fallback   fallback      // paces the tries over QUIC
	absent     time.Time     // when the connection ended or an attempt failed; zero after a success
	failure    error         // why the last attempt has failed, or has not succeeded yet
	backoff    wait.Backoff
	next       time.Time          // earliest time of the next attempt
	endAttempt context.CancelFunc // nil before the first attempt
	tries      int                // selects one of several addresses of a host name
	used       time.Time          // when a connection was last wanted
}

func (t *Transport) newLink(key linkKey, addr string) *link {
	l := &link{t: t, purpose: key.purpose, name: key.node, changed: make(chan struct{}), used: time.Now()}
	l.addr.Store(&addr)
	l.ctx, l.cancel = context.WithCancel(t.ctx)
	return l
}

// linkTo returns the link to a node at its current address. It closes a link to a previous address.
func (t *Transport) linkTo(p purpose, node string) (*link, error) {
	if t.cfg.Resolve == nil {
		return nil, errors.New("no Resolve configured")
	}
	addr, ok := t.cfg.Resolve(node)
	if !ok { // a node that has joined while this one was away may need an answer, such as a vote
		addr = t.callerAddr(node)
		if addr == "" {
			return nil, errors.New("address unknown")
		}
	}
	key := linkKey{purpose: p, node: node}
	for {
		t.mu.Lock()
		old, closed := t.links[key], t.closed
		t.mu.Unlock()
		switch {
		case closed:
			return nil, ErrClosed
		case old != nil && *old.addr.Load() == addr:
			return old, nil
		case old != nil && old.isAt(addr): // the node was found there before Resolve knew
			old.addr.Store(&addr)
			return old, nil
		}
		if l := t.relink(key, addr, old); l != nil {
			return l, nil
		}
	}
}

// relink replaces an old link with a new one. It returns nil if the old one has already been
// replaced, or the transport is closed.
func (t *Transport) relink(key linkKey, addr string, old *link) *link {
	l := t.newLink(key, addr)
	t.mu.Lock()
	others := maps.Clone(t.links)
	late := t.closed || t.links[key] != old
	if !late {
		t.links[key] = l
	}
	t.mu.Unlock()
	switch {
	case late:
		l.cancel()
		return nil
	case old != nil:
		old.close(codeForgotten, "address changed")
	default:
		t.removeUnused(others)
	}
	return l
}

// isAt reports whether the link is connected to an address.
func (l *link) isAt(addr string) bool {
	conn := l.up()
	return conn != nil && peerAddr(conn.session) == addr
}

// linkAt returns the link to any node at an address.
func (t *Transport) linkAt(p purpose, addr string) (*link, error) {
	key := linkKey{purpose: p, addr: addr}
	t.mu.Lock()
	l, others := t.links[key], map[linkKey]*link(nil)
	if l == nil && !t.closed {
		others = maps.Clone(t.links)
		l = t.newLink(key, addr)
		t.links[key] = l
	}
	closed := t.closed
	t.mu.Unlock()
	if closed {
		return nil, ErrClosed
	}
	t.removeUnused(others)
	return l, nil
}

// removeUnused removes the links that are no longer used, apart from those to known nodes. Addresses
// change and nodes are replaced, so it runs whenever a link is added.
func (t *Transport) removeUnused(links map[linkKey]*link) {
	for key, l := range links {
		if key.node != "" {
			if _, known := t.cfg.Resolve(key.node); known {
				continue
			}
		}
		if l.abandon() {
			t.mu.Lock()
			if t.links[key] == l {
				delete(t.links, key)
			}
			t.mu.Unlock()
		}
	}
}

// abandon closes a link that has not been used for linkKept, and reports whether it did so.
func (l *link) abandon() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil || l.dialing || l.waiting > 0 || time.Since(l.used) < linkKept {
		return false
	}
	l.cancel()
	return true
}

// linksTo returns the links to a node, for all purposes. The caller holds mu.
func (t *Transport) linksTo(node string) (links []*link) {
	for p := forRequests; p <= forBulk; p++ {
		if l := t.links[linkKey{purpose: p, node: node}]; l != nil {
			links = append(links, l)
		}
	}
	return links
}

// Carrier returns the configured carrier.
func (t *Transport) Carrier() Carrier { return t.cfg.Carrier }

// CarrierTo returns the carrier of requests and data to a node, or "" while there is no connection to
// it.
func (t *Transport) CarrierTo(node string) Carrier {
	if conn := t.connTo(forRequests, node); conn != nil {
		return conn.session.carrier()
	}
	return ""
}

// ConnectedAt returns the address at which we are connected to a node, or "" if we are not.
func (t *Transport) ConnectedAt(node string) string {
	for p := forRequests; p <= forBulk; p++ {
		if conn := t.connTo(p, node); conn != nil {
			return peerAddr(conn.session)
		}
	}
	return ""
}

// connTo returns the connection to a node for a purpose, or nil if there is none. It does not dial.
func (t *Transport) connTo(p purpose, node string) *dialledConn {
	t.mu.Lock()
	l := t.links[linkKey{purpose: p, node: node}]
	t.mu.Unlock()
	if l == nil {
		return nil
	}
	return l.up()
}

func (l *link) String() string {
	if l.name == "" {
		return "node at " + *l.addr.Load()
	}
	return fmt.Sprintf("node %s at %s", l.name, *l.addr.Load())
}

// get returns the connection, and waits for it until ctx ends. A refused identity ends the wait at
// once.
func (l *link) get(ctx context.Context) (*dialledConn, error) {
	l.mu.Lock()
	l.waiting++
	defer func() {
		l.waiting--
		l.used = time.Now()
		l.mu.Unlock()
	}()
	if !l.dialing && time.Since(l.absent) > absentFor {
		l.absent = time.Time{} // there has been no attempt for a while, and the peer may be back
	}
	for {
		if l.ctx.Err() != nil {
			return nil, errLinkClosed
		}
		if l.conn != nil && l.conn.alive() {
			return l.conn, nil
		}
		if l.refusal != nil && time.Now().Before(l.next) {
			return nil, l.refusal
		}
		if ctx.Err() != nil { // the caller has left: do not connect for it
			return nil, l.withLastFailure(cause.Of(ctx))
		}
		l.dial()
		if l.t.cfg.ConnectWait > 0 && !l.absent.IsZero() && (l.name != "" || !l.t.cfg.Accept) {
			l.wanted = true // the attempt is for later callers
			return nil, l.withLastFailure(errAbsent)
		}
		changed := l.changed
		l.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		case <-l.ctx.Done():
		}
		l.mu.Lock()
		if ctx.Err() != nil {
			why := cause.Of(ctx)
			if errors.Is(why, errConnectWait) {
				l.markAbsent()
			}
			return nil, l.withLastFailure(why)
		}
	}
}

// errAbsent means that there is no connection to a peer that did not answer. A caller that can use
// another node need not wait for it. A node that asks for the identity at an address cannot use
// another, and the process there may just be starting.
var errAbsent = errors.New("not connected")

// absentFor is how long a peer is assumed to be absent while nobody dials it.
const absentFor = dialWait + lastBackoff

// markAbsent records that the peer does not answer, so that callers that can use another node do so
// at once. The first caller waits, and none after it until an attempt succeeds. Only requests can use
// another node. The caller holds mu.
func (l *link) markAbsent() {
	if l.purpose == forRequests {
		l.absent = time.Now()
		l.wake()
	}
}

// withLastFailure adds the error of the last attempt to the reason why there is no connection. The
// caller holds mu.
func (l *link) withLastFailure(why error) error {
	if l.failure == nil {
		return why
	}
	if errors.Is(l.failure, ErrOtherCluster) {
		return fmt.Errorf("%w; last attempt: %w", why, l.failure)
	}
	return fmt.Errorf("%w; last attempt: %s", why, l.failure.Error()) // only as text: it may itself be a time-out
}

// up returns the connection, or nil if there is none.
func (l *link) up() *dialledConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil && l.conn.alive() {
		return l.conn
	}
	return nil
}

// peek returns the connection if there is one, and otherwise starts dialling.
func (l *link) peek() *dialledConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil && l.conn.alive() {
		return l.conn
	}
	l.wanted, l.used = true, time.Now()
	l.dial()
	return nil
}

// close closes the connection and releases its callers.
func (l *link) close(code endCode, reason string) {
	l.cancel()
	l.mu.Lock()
	conn := l.conn
	l.mu.Unlock()
	if conn != nil {
		conn.end(code, reason)
	}
}
