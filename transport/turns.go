package transport

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"
	"slices"
)

// handshakeTurns is a semaphore that limits how many client handshakes compute at the same time, on both sides. A
// handshake that holds one of its slots has a turn. All transports of a process share it, as they share the
// processors. Without it, a thousand clients that reconnect keep every other goroutine waiting for seconds: leaders
// miss their heartbeats, and healthy connections look dead.
var handshakeTurns = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// newHandshakes lets one new handshake at a time queue for a turn, so that those in progress finish
// first. Otherwise all would be half done when their time runs out.
var newHandshakes = make(chan struct{}, 1)

// handshakesAreWaiting reports whether a new handshake waits for a turn.
func handshakesAreWaiting() bool { return len(newHandshakes) > 0 }

// protoProbe in a dialler's list of protocols marks a check whether the server is alive. It is never negotiated.
const protoProbe = "manykv-probe"

// needsTurns reports whether a handshake that offers these protocols takes turns. Nodes do not wait behind clients.
// Neither do probes: a late one would end a connection, and so cause more handshakes.
func needsTurns(protocols []string) bool {
	return slices.ContainsFunc(protocols, isClientProtocol) && !slices.Contains(protocols, protoProbe)
}

// queueHandshake waits behind the other new handshakes, without keeping a turn.
//
// A client calls it before an attempt connects and before its time limit begins. If the queue were inside the attempt
// and longer than that limit, every handshake would reach the front just in time to expire.
func queueHandshake(ctx context.Context) error {
	var c turnConn
	defer c.stopTurns()
	return c.startTurns(ctx)
}

// admitQUIC makes a client's incoming QUIC handshake wait behind the others. It cannot keep its turn,
// because quic-go does not show when a handshake waits for the peer.
func (t *Transport) admitQUIC(hello *tls.ClientHelloInfo) error {
	if !needsTurns(hello.SupportedProtos) {
		return nil
	}
	if t.refusesClient() {
		return errTooMany
	}
	ctx, cancel := context.WithTimeout(hello.Context(), dialWait) // QUIC's own limit for a silent handshake
	defer cancel()
	return queueHandshake(ctx)
}

// turnConn makes a handshake take turns with others. A turn ends before every read or write, so a slow peer delays
// nobody else. Between startTurns and stopTurns, only the handshake's goroutine may read and write.
type turnConn struct {
	net.Conn
	handshake context.Context // ends the wait for a turn; nil: it takes no turns
	hasTurn   bool
}

// startTurns waits for the first turn.
func (c *turnConn) startTurns(handshake context.Context) error {
	select {
	case newHandshakes <- struct{}{}:
		defer func() { <-newHandshakes }()
		runtime.Gosched() // all other work that is ready goes first
	case <-handshake.Done():
		return handshake.Err()
	}
	return c.continueTurns(handshake)
}

// continueTurns is startTurns for a handshake that has already queued.
func (c *turnConn) continueTurns(handshake context.Context) error {
	c.handshake = handshake
	return c.awaitTurn()
}

func (c *turnConn) stopTurns() {
	c.handshake = nil
	c.endTurn()
}

func (c *turnConn) awaitTurn() error {
	if c.handshake == nil || c.hasTurn {
		return nil
	}
	select {
	case handshakeTurns <- struct{}{}:
		c.hasTurn = true
		return nil
	case <-c.handshake.Done():
		return c.handshake.Err()
	}
}

func (c *turnConn) endTurn() {
	if c.hasTurn {
		c.hasTurn = false
		<-handshakeTurns
	}
}

func (c *turnConn) Read(b []byte) (int, error) {
	c.endTurn()
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, err
	}
	if err := c.awaitTurn(); err != nil {
		return 0, err // without the data, which the handshake would otherwise process
	}
	return n, nil
}

// Write needs no new turn afterwards: a handshake does little between a write and its next read.
func (c *turnConn) Write(b []byte) (int, error) {
	c.endTurn()
	return c.Conn.Write(b)
}
