package transport

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"time"
)

// takeAllTurns makes all handshakes that take turns wait until release is called.
func takeAllTurns(t *testing.T) (release func()) {
	for range cap(handshakeTurns) {
		handshakeTurns <- struct{}{}
	}
	release = sync.OnceFunc(func() {
		for range cap(handshakeTurns) {
			<-handshakeTurns
		}
	})
	t.Cleanup(release)
	return release
}

func TestOnlyHandshakesOfClientsWaitForATurn(t *testing.T) {
	if *carrier == string(CarrierQUIC) {
		t.Skip("only by TCP")
	}
	w := newSteadyTown(t, "a")
	n1, n2, c := w.node("n1"), w.node("n2"), w.client("c1")
	release := takeAllTurns(t)

	_, err := n2.Call(testContext(t), "n1", 1, nil)
	must(t, err)

	// This dialler takes no turns, so only the node can make it wait.
	dialler := tls.Dialer{Config: c.creds.Load().client([]string{protoClient}, "n1")}
	brief, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if conn, err := dialler.DialContext(brief, "tcp", n1.Addr().String()); err == nil {
		must(t, conn.Close())
		t.Error("the node completed a client's handshake without a turn")
	}

	release()
	_, err = c.Call(testContext(t), "n1", 1, nil)
	must(t, err)
}

// watchedConn calls a function in place of every read and write.
type watchedConn struct {
	net.Conn
	waits func()
}

func (c watchedConn) Read(b []byte) (int, error) { return c.Write(b) }

func (c watchedConn) Write(b []byte) (int, error) {
	c.waits()
	return len(b), nil
}

// Otherwise a caller that stalls in its handshake would keep all clients out.
func TestNoTurnIsKeptWhileWaitingForThePeer(t *testing.T) {
	var c turnConn
	c.Conn = watchedConn{waits: func() {
		if c.hasTurn {
			t.Error("a handshake keeps its turn while it waits")
		}
	}}
	read := func(wantTurn bool) {
		t.Helper()
		_, err := c.Read(make([]byte, 1))
		must(t, err)
		if c.hasTurn != wantTurn {
			t.Errorf("after a read, hasTurn = %v, want %v", c.hasTurn, wantTurn)
		}
	}
	c.startTurns()
	read(true)
	_, err := c.Write([]byte{1})
	must(t, err)
	read(true)
	c.stopTurns()
	read(false)
}
