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

// takeAllPermits makes all handshakes that need permits wait until release is called. The permits belong to the whole
// process, so tests that use it cannot run in parallel.
func takeAllPermits(t *testing.T) (release func()) {
	for range cap(handshakePermits) {
		handshakePermits <- struct{}{}
	}
	release = sync.OnceFunc(func() {
		for range cap(handshakePermits) {
			<-handshakePermits
		}
	})
	t.Cleanup(release)
	return release
}

func TestOnlyNewClientConnectionsWaitForAPermit(t *testing.T) {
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
	release := takeAllPermits(t)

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
	withoutPermits := tls.Dialer{Config: config} // only the node can make it wait
	if _, err := withoutPermits.DialContext(briefly(), "tcp", n1.Addr().String()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the node's side of a handshake: got %v, want a time-out", err)
	}
	here, _ := net.Pipe()
	raw := &gatherConn{Conn: watchedConn{here, func() { t.Error("a client begins its handshake without a permit") }}}
	if _, err := handshake(briefly(), raw, config); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the client's side of a handshake: got %v, want a time-out", err)
	}

	release()
	connect(t, c, "n1")
}

// In a long queue, attempts that had begun would expire just as they reached the front. And a client that tries one
// address after another would make the queue as many times longer as there are nodes.
func TestAClientQueuesBeforeItDialsAndOnlyForAnAddressThatItNeeds(t *testing.T) {
	w := newSteadyCluster(t, "a")
	nodes := []*Transport{w.node("n1"), w.node("n2"), w.node("n3")}
	c := w.client("c", func(cfg *Config) { cfg.ConnectWait = time.Millisecond })
	release := takeAllPermits(t)
	var links []*link
	for _, n := range nodes {
		if _, _, err := c.CallAddr(testContext(t), n.Addr().String(), 1, nil); !errors.Is(err, ErrNotSent) {
			t.Fatalf("a call without a permit: got %v, want %v", err, ErrNotSent)
		}
		l, err := c.linkAt(forRequests, n.Addr().String())
		testkit.Must(t, err)
		links = append(links, l)
	}
	if dials := c.stats.dials.Load(); dials != 0 {
		t.Fatalf("%d attempts have begun without a permit, want 0", dials)
	}

	for i, l := range links {
		l.mu.Lock()
		l.used = time.Now().Add(-2 * absentFor)
		if i == 0 {
			l.used = time.Now().Add(time.Hour) // its caller keeps asking
		}
		l.mu.Unlock()
	}
	release()
	testkit.Await(t, "a connection to the first address", func() bool { return links[0].up() != nil })
	for _, l := range links[1:] {
		testkit.Await(t, "the end of the other attempts", func() bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return !l.dialing
		})
		if l.up() != nil {
			t.Errorf("the client has connected to %s, which nobody wants any more", l)
		}
	}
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
func TestNoPermitIsKeptWhileWaitingForThePeer(t *testing.T) {
	var c limitedConn
	c.Conn = watchedConn{waits: func() {
		if c.hasPermit {
			t.Error("a handshake keeps its permit while it waits")
		}
	}}
	read := func(wantPermit bool) {
		t.Helper()
		_, err := c.Read(make([]byte, 1))
		testkit.Must(t, err)
		if c.hasPermit != wantPermit {
			t.Errorf("after a read, hasPermit = %v, want %v", c.hasPermit, wantPermit)
		}
	}
	testkit.Must(t, c.startLimiting(t.Context()))
	read(true)
	_, err := c.Write([]byte{1})
	testkit.Must(t, err)
	read(true)
	c.stopLimiting()
	read(false)
}
