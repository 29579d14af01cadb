package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

// certified makes a node that gossips, with the certificates of an office.
func (w *town) certified(o *office) *Transport {
	w.t.Helper()
	return w.gossiper(o.id.Name, o.use)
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
	old, next := newCA(t, "old"), newCA(t, "next")
	w := newSteadyTown(t, "a")
	offices := []*office{newOffice(t, RoleNode, "n1"), newOffice(t, RoleNode, "n2")}
	for _, o := range offices {
		o.put(o.issue(old, time.Hour), old)
	}
	n1, n2 := w.certified(offices[0]), w.certified(offices[1])
	gossip(t, n2, n1)
	_, err := n2.Call(testContext(t), "n1", 1, nil)
	testkit.Must(t, err)
	for i, n := range []*Transport{n1, n2} {
		offices[i].endSoon(n, old)
	}
	for i, n := range []*Transport{n1, n2} {
		ended(t, n)
		offices[i].put(offices[i].issue(next, time.Hour), old, next)
		testkit.Must(t, n.Renew())
	}

	gossip(t, n2, n1)
	calls, err := n2.linkTo(forCalls, "n1")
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
	old, next := newCA(t, "old"), newCA(t, "next")
	w := newSteadyTown(t, "a")
	offices := []*office{newOffice(t, RoleNode, "n1"), newOffice(t, RoleNode, "n2")}
	for _, o := range offices {
		o.put(o.issue(old, time.Hour), old)
	}
	n1, n2 := w.certified(offices[0]), w.certified(offices[1])
	_, err := n2.Call(testContext(t), "n1", 1, nil)
	testkit.Must(t, err)
	offices[0].put(offices[0].issue(next, time.Hour), old, next)
	testkit.Must(t, n1.Renew())
	calls, err := n2.linkTo(forCalls, "n1")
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
	old, next := newCA(t, "ca"), newCA(t, "ca") // as a tool names them
	w := newSteadyTown(t, "a")
	offices := []*office{newOffice(t, RoleNode, "n1"), newOffice(t, RoleNode, "n2"), newOffice(t, RoleClient, "c1")}
	for _, o := range offices {
		o.put(o.issue(old, time.Hour), old)
	}
	bulk := func(c *Config) { c.Bulk = func(Identity, net.Conn) {} }
	ends := []*Transport{w.gossiper("n1", offices[0].use, bulk), w.gossiper("n2", offices[1].use, bulk), w.client("c1", offices[2].use)}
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
				_, err = from.Call(testContext(t), n.Self().Name, 1, nil)
				testkit.Must(t, err)
			}
		}
	}
	everyKind()
	kept := w.bulk(nodes[1], "n1") // or the connection is retired after bulkIdle
	gossips, err := nodes[1].linkAt(forControl, nodes[0].Addr().String())
	testkit.Must(t, err)
	first := gossips.up().session // Forget leaves it
	for i, o := range offices {
		o.put(o.issue(next, time.Hour), next)
		testkit.Must(t, ends[i].Renew())
		everyKind() // on existing connections, where there are any
		if s := ends[1].Stats(); s.connected() != 3 {
			t.Errorf("%s has new files: n2 opened %d connections, want its first three", o.id.Name, s.connected())
		}
	}
	testkit.Must(t, kept.Close())
	for i := range offices {
		for _, end := range ends {
			end.Forget("n1")
			end.Forget("n2")
		}
		everyKind()
		ends[i].forgetOldCA(ends[i].creds.Load()) // as after overlapTime
		receive(t, "n1 ends the connection of the old CA", first.Context().Done())
	}
	everyKind()

	late := newOffice(t, RoleClient, "late")
	late.put(late.issue(old, time.Hour), old, next)
	c := w.client("late", late.use)
	refused(t, c, func(ctx context.Context) error {
		_, err := c.Call(ctx, "n1", 1, nil)
		return err
	}, "the server refused our certificate")
}

// TestOverlapEnds: the overlap ends with the operator's next step, or when its time is over.
func TestOverlapEnds(t *testing.T) {
	old, next, third := newCA(t, "old"), newCA(t, "next"), newCA(t, "third")
	node := newOffice(t, RoleNode, "n1")
	now := time.Now()
	later := now.Add(time.Minute)
	load := func(from *certtest.CA, trusted ...*certtest.CA) *credentials {
		t.Helper()
		node.put(node.issue(from, time.Hour), trusted...)
		creds, err := loadCredentials(node.file("ca.crt"), node.file("x.crt"), node.file("x.key"))
		testkit.Must(t, err)
		return creds
	}
	first := load(old, old)
	replaced := load(next, next).succeeding(first, now)
	for _, c := range []struct {
		name    string
		creds   *credentials
		after   *credentials
		trusted int
		ends    time.Time // zero: no overlap
	}{
		{"one step", load(next, next), first, 2, later.Add(overlapTime)},
		{"another certificate", load(next, next), replaced, 2, now.Add(overlapTime)},
		{"a third CA", load(third, third), replaced, 2, later.Add(overlapTime)},
		{"the new CA is introduced", load(old, old, next), first, 2, time.Time{}},
		{"it signs", load(next, old, next), load(old, old, next), 2, time.Time{}},
		{"the old one is removed", load(next, next), load(next, old, next), 1, time.Time{}},
		{"it is removed soon after one step", load(next, next), load(next, old, next).succeeding(first, now), 1, time.Time{}},
	} {
		got := c.creds.succeeding(c.after, later)
		var ends time.Time
		if got.overlap != nil {
			ends = got.overlap.ends
		}
		if len(got.cas) != c.trusted || !ends.Equal(c.ends) {
			t.Errorf("%s: trusts %d CAs until %v, want %d until %v", c.name, len(got.cas), ends, c.trusted, c.ends)
		}
	}
}

// TestCARenewedWithItsKey: certificates that the CA signed before and after are accepted by all
// processes, whichever CA certificate they have.
func TestCARenewedWithItsKey(t *testing.T) {
	old := newCA(t, "ca")
	next := old.Renew(t, time.Now().Add(2*year))
	w := newSteadyTown(t, "a")
	offices := []*office{newOffice(t, RoleNode, "n1"), newOffice(t, RoleNode, "n2")}
	for _, o := range offices {
		o.put(o.issue(old, time.Hour), old)
	}
	n1, n2 := w.certified(offices[0]), w.certified(offices[1])
	gossip(t, n1, n2)
	offices[0].put(offices[0].issue(next, time.Hour), next)
	testkit.Must(t, n1.Renew())
	if n1.creds.Load().overlap != nil {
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
	old, next := newCA(t, "old"), newCA(t, "next")
	node, user := newOffice(t, RoleNode, "n1"), newOffice(t, RoleClient, "c1")
	connected := func(from *certtest.CA, left time.Duration) *tls.ConnectionState {
		t.Helper()
		user.put(user.issue(from, left), from)
		creds, err := loadCredentials(user.file("ca.crt"), user.file("x.crt"), user.file("x.key"))
		testkit.Must(t, err)
		return &tls.ConnectionState{PeerCertificates: creds.chain}
	}
	node.put(node.issue(next, time.Hour), old, next)
	n1 := newTown(t, "a").node("n1", node.use)
	before, after, expired := connected(old, time.Hour), connected(next, time.Hour), connected(next, -time.Hour)
	for _, state := range []*tls.ConnectionState{before, after, expired} {
		if id, err := n1.Caller(state); err != nil || id != user.id {
			t.Errorf("got %v, %v, want %s", id, err, user.id)
		}
	}
	node.put(node.issue(next, time.Hour), next)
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
