package transport

import (
	"context"
	"crypto"
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/intake"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// After a fault, all clients connect again while the nodes are slow. These tests count the handshakes
// that this costs: each extra one makes the nodes slower still.

// handshakes counts the TLS handshakes for which a node has signed.
func handshakes(n *Transport) *atomic.Int64 {
	count := new(atomic.Int64)
	old := n.certs.Current()
	counting := *old
	counting.Cert.PrivateKey = countingSigner{old.Cert.PrivateKey.(crypto.Signer), count}
	n.certs.Replace(old, &counting)
	return count
}

type countingSigner struct {
	crypto.Signer
	count *atomic.Int64
}

func (s countingSigner) Sign(random io.Reader, digest []byte, o crypto.SignerOpts) ([]byte, error) {
	s.count.Add(1)
	return s.Signer.Sign(random, digest, o)
}

// wantHandshakes expects a scenario to cost so many handshakes in one of a few attempts. A stall of
// the machine may add some.
func wantHandshakes(t *testing.T, want int64, scenario func() int64) {
	t.Helper()
	var got []int64
	for range 5 {
		got = append(got, scenario())
		if got[len(got)-1] == want {
			return
		}
	}
	t.Errorf("got %v handshakes, want %d", got, want)
}

func TestAClientNeedsOneHandshakeWithASlowNode(t *testing.T) {
	onlyAuto(t)
	wantHandshakes(t, 1, func() int64 {
		w := newCluster(t, "a")
		n1, c := w.node("n1"), w.client("c1")
		connect(t, c, "n1")
		count := handshakes(n1)
		l, err := c.linkTo(forRequests, "n1")
		testkit.Must(t, err)
		time.AfterFunc(dialWait, takeAllPermits(t))
		l.up().end(codeClosed, "a fault")
		connect(t, c, "n1")
		testkit.Await(t, "the client uses TCP", func() bool { return c.CarrierTo("n1") == CarrierTCP })
		return count.Load()
	})
}

func TestTriesOverQUICBecomeRarer(t *testing.T) {
	for name, c := range map[string]struct {
		fallback fallback
		busy     bool
		want     []int // seconds of the tries
	}{
		"a node is down":          {want: []int{0, 1, 3, 7, 11, 15}},
		"this process is busy":    {busy: true, want: []int{8, 16}},
		"only QUIC worked before": {fallback: fallback{needed: true}, want: []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got []int
			for second := range 17 {
				if c.fallback.due(c.busy) {
					got = append(got, second)
				}
				time.Sleep(time.Second)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: tries after %v seconds, want %v", name, got, c.want)
			}
		})
	}
}

func TestASlowCallCostsNoHandshake(t *testing.T) {
	t.Parallel()
	wantHandshakes(t, 0, func() int64 {
		w := newSteadyCluster(t, "a")
		n1 := w.node("n1", func(c *Config) {
			c.Handle = func(_ context.Context, _ certs.Identity, _ byte, req []byte) ([]byte, error) {
				time.Sleep(time.Duration(len(req)) * trafficTick)
				return nil, nil
			}
		})
		c := w.client("c1")
		_, err := c.Call(testContext(t), "n1", anyMethod, nil)
		testkit.Must(t, err)
		count := handshakes(n1)
		_, err = c.Call(testContext(t), "n1", anyMethod, fill(3))
		testkit.Must(t, err)
		return count.Load()
	})
}

func TestAHandshakeWhoseCallerHasLeftIsDropped(t *testing.T) {
	onlyAuto(t)
	w := newCluster(t, "a")
	n1, c := w.node("n1"), w.client("c1")
	count, release := handshakes(n1), takeAllPermits(t)
	conn, err := net.Dial("tcp", n1.Addr().String())
	testkit.Must(t, err)
	if intake.HungUp(conn) {
		t.Error("an open connection counts as closed")
	}
	go func() { _ = tls.Client(conn, c.certs.Current().ClientTLS([]string{protoClient}, "n1")).Handshake() }()
	queued := func(want int) func() bool {
		return func() bool {
			n1.tcp.unauthenticated.mu.Lock()
			defer n1.tcp.unauthenticated.mu.Unlock()
			return n1.tcp.unauthenticated.clients == want
		}
	}
	testkit.Await(t, "the handshake waits for its permit", queued(1))
	testkit.Must(t, conn.Close())
	release()
	testkit.Await(t, "the handshake ends", queued(0))
	if n := count.Load(); n != 0 && runtime.GOOS == "linux" {
		t.Errorf("the node has signed %d handshakes, want none", n)
	}
}

func TestQUICHandshakesOfClientsWaitForAPermit(t *testing.T) {
	byQUIC(t)
	w := newCluster(t, "a")
	w.carrier = CarrierQUIC
	n1 := w.node("n1")
	n2 := w.node("n2")
	c := w.client("c1")
	release := takeAllPermits(t)
	connect(t, n2, "n1")
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	withoutPermits := c.socket.Load().quic // only the node can make it wait
	if _, err := withoutPermits.Dial(ctx, n1.Addr(), c.certs.Current().ClientTLS([]string{protoClient}, "n1"), dialConfig()); err == nil {
		t.Error("a client's handshake has ended without a permit")
	}
	release()
	connect(t, c, "n1")
}

func TestSilentConnectionsDoNotLockOutANode(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	w.carrier = CarrierTCP
	n1, n2 := w.node("n1"), w.node("n2")
	for range n1.tcp.unauthenticated.limit {
		conn, _ := net.Pipe()
		n1.tcp.unauthenticated.add(conn)
	}
	connect(t, n2, "n1")
}

func TestClientsLeaveRoomForNodes(t *testing.T) {
	const maxUnauthenticated, maxUnauthenticatedClients = 1024, 768
	u := unauthenticatedConns{limit: maxUnauthenticated}
	add := func() (conn, evicted net.Conn) {
		conn, _ = net.Pipe()
		return conn, u.add(conn)
	}
	for i := range maxUnauthenticatedClients + 1 {
		conn, _ := add()
		if admitted := u.keep(conn, true); admitted != (i < maxUnauthenticatedClients) {
			t.Fatalf("client %d: admitted = %v", i, admitted)
		} else if !admitted {
			u.remove(conn)
		}
	}
	node, _ := add()
	u.keep(node, false)
	oldest, _ := add()
	for range maxUnauthenticated - maxUnauthenticatedClients - 2 {
		if _, evicted := add(); evicted != nil {
			t.Fatal("a connection was evicted below the limit")
		}
	}
	if _, evicted := add(); evicted != oldest {
		t.Error("at the limit, another connection was evicted than the oldest silent one")
	}
	if u.keep(oldest, true) || u.remove(oldest) || len(u.conns) != maxUnauthenticated {
		t.Error("an evicted connection is still counted")
	}
}

func TestOnlyBusyConnectionsHaveSeveralStreams(t *testing.T) {
	t.Parallel()
	onlyAuto(t)
	w := newSteadyCluster(t, "a")
	w.node("n1")
	c := w.client("c1")
	l, err := c.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	conn, err := l.get(testContext(t))
	testkit.Must(t, err)
	if n := len(conn.requestStreams()); n != 1 {
		t.Errorf("a new connection has %d call streams, want 1", n)
	}
	testkit.Await(t, "a busy connection has all streams", func() bool {
		for range busyTraffic {
			_, err := c.Call(testContext(t), "n1", anyMethod, nil)
			testkit.Must(t, err)
		}
		return len(conn.requestStreams()) == busyRequestStreams
	})
}

// A connection outlives its certificate, even if it becomes busy later.
func TestARefusedStreamDoesNotEndItsConnection(t *testing.T) {
	t.Parallel()
	onlyAuto(t)
	ca := newCA(t, "one")
	node, user := newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleClient, "c1")
	node.Put(node.Issue(ca, time.Hour), ca)
	user.Put(user.Issue(ca, time.Hour), ca)
	w := newSteadyCluster(t, "a")
	n1, c := w.node("n1", node.use), w.client("c1", user.use)
	l, err := c.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	conn, err := l.get(testContext(t))
	testkit.Must(t, err)
	user.expireSoon(c, ca)
	awaitExpiry(t, c)
	conn.widen()
	testkit.Await(t, "the node refuses the stream", func() bool { return n1.Stats().RefusedPeers == 1 })
	if _, err := conn.nextStream().roundTrip(testContext(t), anyMethod, nil); err != nil || len(conn.requestStreams()) != 1 {
		t.Errorf("a call on the connection, which has %d streams: %v", len(conn.requestStreams()), err)
	}
}
