package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// takeAllTurns makes all handshakes that take turns wait until release is called. The turns belong to the whole
// process, so tests that use it cannot run in parallel.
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

func TestOnlyNewClientConnectionsWaitForATurn(t *testing.T) {
	if *carrier == string(CarrierQUIC) {
		t.Skip("TCP only")
	}
	w := newSteadyCluster(t, "a")
	n1 := w.node("n1")
	n2 := w.node("n2")
	c := w.client("c1")
	connected := w.client("c2")
	connect(t, connected, "n1")
	l, err := connected.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	release := takeAllTurns(t)

	connect(t, n2, "n1")
	if !l.up().session.responds(testContext(t)) {
		t.Error("a probe has failed")
	}

	briefly := func() context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	}
	config := c.certs.Current().ClientTLS([]string{protoClient}, "n1")
	withoutTurns := tls.Dialer{Config: config} // only the node can make it wait
	if _, err := withoutTurns.DialContext(briefly(), "tcp", n1.Addr().String()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the node's side of a handshake: got %v, want a time-out", err)
	}
	here, _ := net.Pipe()
	raw := &gatherConn{Conn: watchedConn{here, func() { t.Error("a client begins its handshake without a turn") }}}
	if _, err := handshake(briefly(), raw, config); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the client's side of a handshake: got %v, want a time-out", err)
	}

	release()
	connect(t, c, "n1")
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
		testkit.Must(t, err)
		if c.hasTurn != wantTurn {
			t.Errorf("after a read, hasTurn = %v, want %v", c.hasTurn, wantTurn)
		}
	}
	testkit.Must(t, c.startTurns(t.Context()))
	read(true)
	_, err := c.Write([]byte{1})
	testkit.Must(t, err)
	read(true)
	c.stopTurns()
	read(false)
}
