package transport

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"
	"slices"
)

// handshakePermits is a semaphore that limits how many client handshakes compute at the same time, on both sides. A
// handshake needs one permit to compute. All transports of a process share it, as they share the
// processors. Without it, a thousand clients that reconnect keep every other goroutine waiting for seconds: leaders
// miss their heartbeats, and healthy connections look dead. A fixed rate instead would be too low for large machines,
// and too high for starved ones.
var handshakePermits = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// newHandshakes lets one new handshake at a time queue for a permit, so that those in progress finish
// first. Otherwise all would be half done when their time runs out.
var newHandshakes = make(chan struct{}, 1)

// handshakesAreWaiting reports whether a new handshake waits for a permit.
func handshakesAreWaiting() bool { return len(newHandshakes) > 0 }

// protoProbe in a dialler's list of protocols marks a check whether the server is alive. It is never negotiated.
const protoProbe = "manykv-probe"

// needsPermits reports whether a handshake that offers these protocols needs permits. Nodes do not wait behind clients.
// Neither do probes: a late one would end a connection, and so cause more handshakes.
func needsPermits(protocols []string) bool {
	return slices.Contains(protocols, protoClient) && !slices.Contains(protocols, protoProbe)
}

// queueHandshake waits behind the other new handshakes, without keeping a permit.
//
// A client calls it before an attempt connects and before its time limit begins. If the queue were inside the attempt
// and longer than that limit, every handshake would reach the front just in time to expire.
func queueHandshake(ctx context.Context) error {
	var c limitedConn
	defer c.stopLimiting()
	return c.startLimiting(ctx)
}

// admitQUIC makes a client's incoming QUIC handshake wait behind the others. It cannot keep its permit,
// because quic-go does not show when a handshake waits for the peer.
func (t *Transport) admitQUIC(hello *tls.ClientHelloInfo) error {
	if !needsPermits(hello.SupportedProtos) {
		return nil
	}
	if t.refusesClient() {
		return errTooMany
	}
	ctx, cancel := context.WithTimeout(hello.Context(), dialWait) // QUIC's own limit for a silent handshake
	defer cancel()
	return queueHandshake(ctx)
}

// limitedConn makes a handshake hold a permit while it computes. It releases the permit before every read or write,
// so a slow peer delays nobody else. Between startLimiting and stopLimiting, only the handshake's goroutine may read
// and write.
type limitedConn struct {
	net.Conn
	handshake context.Context // ends the wait for a permit; nil: it needs no permits
	hasPermit bool
}

// startLimiting waits for the first permit.
func (c *limitedConn) startLimiting(handshake context.Context) error {
	select {
	case newHandshakes <- struct{}{}:
		defer func() { <-newHandshakes }()
		runtime.Gosched() // all other work that is ready goes first
	case <-handshake.Done():
		return handshake.Err()
	}
	return c.continueLimiting(handshake)
}

// continueLimiting is startLimiting for a handshake that has already queued.
func (c *limitedConn) continueLimiting(handshake context.Context) error {
	c.handshake = handshake
	return c.acquirePermit()
}

func (c *limitedConn) stopLimiting() {
	c.handshake = nil
	c.releasePermit()
}

func (c *limitedConn) acquirePermit() error {
	if c.handshake == nil || c.hasPermit {
		return nil
	}
	select {
	case handshakePermits <- struct{}{}:
		c.hasPermit = true
		return nil
	case <-c.handshake.Done():
		return c.handshake.Err()
	}
}

func (c *limitedConn) releasePermit() {
	if c.hasPermit {
		c.hasPermit = false
		<-handshakePermits
	}
}

func (c *limitedConn) Read(b []byte) (int, error) {
	c.releasePermit()
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, err
	}
	if err := c.acquirePermit(); err != nil {
		return 0, err // without the data, which the handshake would otherwise process
	}
	return n, nil
}

// Write needs no new permit afterwards: a handshake does little between a write and its next read.
func (c *limitedConn) Write(b []byte) (int, error) {
	c.releasePermit()
	return c.Conn.Write(b)
}
