package transport

import (
	"net"
	"runtime"
)

// handshakeTurns limits how many handshakes of clients compute at the same time, on both sides. All transports of a
// process share it, as they share the processors. Without it, a thousand clients that reconnect keep every other
// goroutine waiting for seconds: leaders miss their heartbeats, and healthy connections look dead.
var handshakeTurns = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// turnConn makes a handshake take turns with others. A turn ends before every read or write, so a slow peer delays
// nobody else. Between startTurns and stopTurns, only the handshake's goroutine may read and write.
type turnConn struct {
	net.Conn
	takesTurns bool
	hasTurn    bool
}

// startTurns waits for the first turn.
func (c *turnConn) startTurns() {
	c.takesTurns = true
	c.awaitTurn()
}

func (c *turnConn) stopTurns() {
	c.takesTurns = false
	c.endTurn()
}

func (c *turnConn) awaitTurn() {
	if c.takesTurns && !c.hasTurn {
		handshakeTurns <- struct{}{}
		c.hasTurn = true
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
	if err == nil {
		c.awaitTurn()
	}
	return n, err
}

// Write needs no new turn afterwards: a handshake computes little between a write and its next read.
func (c *turnConn) Write(b []byte) (int, error) {
	c.endTurn()
	return c.Conn.Write(b)
}
