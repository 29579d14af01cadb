package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
	"github.com/manykv/manykv/transport/certtest"
)

// certified makes a node that gossips, with the given certificate files.
func (w *testCluster) certified(f *certFiles) *Transport {
	w.t.Helper()
	return w.gossiper(f.id.Name, f.use)
}

// gossip opens a stream and uses it in both directions.
func gossip(t *testing.T, from, to *Transport) {
	t.Helper()
	out, err := from.DialStream(testContext(t), to.Addr().String())
	testkit.Must(t, err)
	in := receive(t, "stream", to.Streams())
	exchange(t, out, in)
	exchange(t, in, out)
	testkit.Must(t, out.Close())
	testkit.Must(t, in.Close())
}

// TestSessionOutlivesItsCertificates: on TCP each stream is another connection, which needs the current certificates.
func TestSessionOutlivesItsCertificates(t *testing.T) {
	t.Parallel()
	old, next := newCA(t, "old"), newCA(t, "next")
	w := newSteadyCluster(t, "a")
	files := []*certFiles{newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleNode, "n2")}
	for _, f := range files {
		f.Put(f.Issue(old, time.Hour), old)
	}
	n1, n2 := w.certified(files[0]), w.certified(files[1])
	gossip(t, n2, n1)
	_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	for i, n := range []*Transport{n1, n2} {
		files[i].expireSoon(n, old)
	}
	for i, n := range []*Transport{n1, n2} {
		awaitExpiry(t, n)
		files[i].Put(files[i].Issue(next, time.Hour), old, next)
		testkit.Must(t, n.Renew())
	}

	gossip(t, n2, n1)
	calls, err := n2.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	conn := calls.up()
	probe(conn)
	if calls.up() != conn {
		t.Error("a living peer with a renewed certificate was taken for dead")
	}
	if s := n2.Stats(); s.connected() != 2 {
		t.Errorf("%d sessions were opened, want one for calls and one for gossip", s.connected())
	}
	if n := n1.Stats().RefusedPeers + n2.Stats().RefusedPeers; n != 0 {
		t.Errorf("%d connections were refused", n)
	}
}

// TestUntrustedPeerIsAlive: a peer may use a new CA before we have loaded it. Existing connections
// to it continue.
func TestUntrustedPeerIsAlive(t *testing.T) {
	t.Parallel()
	old, next := newCA(t, "old"), newCA(t, "next")
	w := newSteadyCluster(t, "a")
	files := []*certFiles{newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleNode, "n2")}
	for _, f := range files {
		f.Put(f.Issue(old, time.Hour), old)
	}
	n1, n2 := w.certified(files[0]), w.certified(files[1])
	_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	files[0].Put(files[0].Issue(next, time.Hour), old, next)
	testkit.Must(t, n1.Renew())
	calls, err := n2.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	conn := calls.up()
	probe(conn)
	if calls.up() != conn {
		t.Error("the connection was given up")
	}
}

// TestCAReplacedInOneStep: the CA and certificates change together, and processes receive them one
// after the other. All can still reach each other on existing and new connections. In the end the
// old CA is not trusted.
func TestCAReplacedInOneStep(t *testing.T) {
	t.Parallel()
	old, next := newCA(t, "ca"), newCA(t, "ca") // as a tool names them
	w := newSteadyCluster(t, "a")
	files := []*certFiles{newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleNode, "n2"), newCertFiles(t, certs.RoleClient, "c1")}
	for _, f := range files {
		f.Put(f.Issue(old, time.Hour), old)
	}
	bulk := func(c *Config) { c.Bulk = func(certs.Identity, net.Conn) {} }
	ends := []*Transport{w.gossiper("n1", files[0].use, bulk), w.gossiper("n2", files[1].use, bulk), w.client("c1", files[2].use)}
	nodes := ends[:2]
	everyKind := func() {
		t.Helper()
		for i, n := range nodes {
			peer := nodes[1-i]
			gossip(t, n, peer)
			stream, err := n.DialBulk(testContext(t), peer.Self().Name)
			testkit.Must(t, err)
			testkit.Must(t, stream.Close())
			for _, from := range []*Transport{peer, ends[2]} {
				_, err = from.Call(testContext(t), n.Self().Name, anyMethod, nil)
				testkit.Must(t, err)
			}
		}
	}
	everyKind()
	kept := w.bulk(nodes[1], "n1") // or the connection is retired after bulkIdle
	gossips, err := nodes[1].linkAt(forControl, nodes[0].Addr().String())
	testkit.Must(t, err)
	first := gossips.up().session // Forget leaves it
	for i, f := range files {
		f.Put(f.Issue(next, time.Hour), next)
		testkit.Must(t, ends[i].Renew())
		everyKind() // on existing connections, where there are any
		if s := ends[1].Stats(); s.connected() != 3 {
			t.Errorf("%s has new files: n2 opened %d connections, want its first three", f.id.Name, s.connected())
		}
	}
	testkit.Must(t, kept.Close())
	for i := range files {
		for _, end := range ends {
			end.Forget("n1")
			end.Forget("n2")
		}
		everyKind()
		ends[i].certs.EndOverlap(ends[i].certs.Current()) // as after overlapTime
		receive(t, "n1 ends the connection of the old CA", first.Context().Done())
	}
	everyKind()

	late := newCertFiles(t, certs.RoleClient, "late")
	late.Put(late.Issue(old, time.Hour), old, next)
	c := w.client("late", late.use)
	wantRefused(t, c, func(ctx context.Context) error {
		_, err := c.Call(ctx, "n1", anyMethod, nil)
		return err
	}, "the server refused our certificate")
}

// TestCARenewedWithItsKey: certificates that the CA signed before and after are accepted by all
// processes, whichever CA certificate they have.
func TestCARenewedWithItsKey(t *testing.T) {
	t.Parallel()
	old := newCA(t, "ca")
	next := old.Renew(t, time.Now().Add(2*year))
	w := newSteadyCluster(t, "a")
	files := []*certFiles{newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleNode, "n2")}
	for _, f := range files {
		f.Put(f.Issue(old, time.Hour), old)
	}
	n1, n2 := w.certified(files[0]), w.certified(files[1])
	gossip(t, n1, n2)
	files[0].Put(files[0].Issue(next, time.Hour), next)
	testkit.Must(t, n1.Renew())
	if n1.certs.Current().HasOverlap() {
		t.Error("it was taken for another CA")
	}
	gossip(t, n1, n2)
	gossip(t, n2, n1)
	if dials := n1.Stats().connected(); dials != 1 {
		t.Errorf("%d sessions were opened, want one", dials)
	}
}

// TestCallerOfARemovedCA: HTTP connections outlive the CA that vouched for their client. Expiry alone is no reason to refuse
// them.
func TestCallerOfARemovedCA(t *testing.T) {
	t.Parallel()
	old, next := newCA(t, "old"), newCA(t, "next")
	node, user := newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleClient, "c1")
	connected := func(from *certtest.CA, left time.Duration) *tls.ConnectionState {
		t.Helper()
		pair := user.Issue(from, left)
		cert, err := tls.X509KeyPair([]byte(pair.Cert), []byte(pair.Key))
		testkit.Must(t, err)
		return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert.Leaf}}
	}
	node.Put(node.Issue(next, time.Hour), old, next)
	n1 := newCluster(t, "a").node("n1", node.use)
	before := connected(old, time.Hour)
	after := connected(next, time.Hour)
	expired := connected(next, -time.Hour)
	for _, state := range []*tls.ConnectionState{before, after, expired} {
		if id, err := n1.Caller(state); err != nil || id != user.id {
			t.Errorf("got %v, %v, want %s", id, err, user.id)
		}
	}
	node.Put(node.Issue(next, time.Hour), next)
	testkit.Must(t, n1.Renew())
	for _, state := range []*tls.ConnectionState{after, expired} {
		if _, err := n1.Caller(state); err != nil {
			t.Errorf("a client of the CA that is left: %v", err)
		}
	}
	if _, err := n1.Caller(before); !errors.Is(err, ErrIdentity) {
		t.Errorf("a client of the removed CA: got %v, want ErrIdentity", err)
	}
}
