package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"path/filepath"
	"testing"

	"github.com/quic-go/quic-go"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
	"github.com/manykv/manykv/transport/pki"
)

// wantRefused makes a call and expects an immediate identity error that contains the given words.
func wantRefused(t *testing.T, caller *Transport, call func(context.Context) error, words ...string) {
	t.Helper()
	err := call(testContext(t))
	if !errors.Is(err, ErrIdentity) || !errors.Is(err, ErrNotSent) || errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("%s calls: got %v, want ErrIdentity at once", caller.Self(), err)
	}
	if !containsAll(err.Error(), words) {
		t.Fatalf("%s calls: got %q, want it to say %q", caller.Self(), err, words)
	}
}

func TestOtherCAIsRefusedByTheDialler(t *testing.T) {
	t.Parallel()
	ours, theirs := newCluster(t, "a"), newCluster(t, "a")
	n1 := theirs.node("n1")
	c := ours.client("c1")
	wantRefused(t, c, func(ctx context.Context) error {
		_, _, err := c.CallAddr(ctx, n1.Addr().String(), anyMethod, nil)
		return err
	}, `certificate of "n1"`, "unknown authority")
	// If the caller wakes up late, the link has dialled again by then.
	if refusals, dials := c.Stats().RefusedPeers, c.Stats().Dials; refusals == 0 || refusals > dials {
		t.Fatalf("counted %d refusals for %d dials, want one for each", refusals, dials)
	}
}

func TestOtherCAIsRefusedByTheListener(t *testing.T) {
	t.Parallel()
	ours, theirs := newCluster(t, "a"), newCluster(t, "a")
	lines := new(logLines)
	n1 := ours.node("n1", func(c *Config) { c.Logger = lines.logger() })
	// A client that trusts our CA, with a certificate of another one.
	c := theirs.client("c1", theirs.alsoTrust(ours))
	wantRefused(t, c, func(ctx context.Context) error {
		_, _, err := c.CallAddr(ctx, n1.Addr().String(), anyMethod, nil)
		return err
	}, "the server refused our certificate", "manykv://a/client/c1", "unknown certificate authority")
	lines.await(t, "refused a connection", "unknown authority")
	if served := n1.Stats().Served; served != 0 {
		t.Fatalf("%d handlers ran, want none", served)
	}
}

// otherCluster makes a node of another cluster with the CA of w: the same operator made both
// clusters.
func (w *testCluster) otherCluster(cluster, name string) Config {
	w.t.Helper()
	ca, key := filepath.Join(w.dir, "ca.crt"), filepath.Join(w.dir, "ca.key")
	certFile, keyFile := forge(w.t, ca, key, certs.Identity{Cluster: cluster, Role: certs.RoleNode, Name: name}.String())
	cfg := w.config(name+"-unused", certs.RoleNode)
	cfg.CertFile, cfg.KeyFile = certFile, keyFile
	return cfg
}

func TestOtherClusterIsRefused(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.node("n1")
	n2, err := Open(w.otherCluster("b", "n2"))
	testkit.Must(t, err)
	defer func() { testkit.Must(t, n2.Close()) }()
	wantRefused(t, n1, func(ctx context.Context) error {
		_, _, err := n1.CallAddr(ctx, n2.Addr().String(), anyMethod, nil)
		return err
	}, `certificate of node n2 is for cluster "b", want "a"`)
	wantRefused(t, n2, func(ctx context.Context) error {
		_, _, err := n2.CallAddr(ctx, n1.Addr().String(), anyMethod, nil)
		return err
	}, `certificate of node n1 is for cluster "a", want "b"`)
}

func TestWrongNameIsRefused(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1, c := w.node("n1"), w.client("c1")
	w.setAddr("n2", n1.Addr().String())
	wantRefused(t, c, func(ctx context.Context) error {
		_, err := c.Call(ctx, "n2", anyMethod, nil)
		return err
	}, `certificate of the server is for node "n1", want "n2"`)
	// A moment later the error still comes at once, from memory or from another handshake.
	wantRefused(t, c, func(ctx context.Context) error {
		_, err := c.Call(ctx, "n2", anyMethod, nil)
		return err
	}, `want "n2"`)
}

func TestRefusedPeerIsTriedAgainLater(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1, c := w.node("n1"), w.client("c1")
	w.setAddr("n2", n1.Addr().String())
	addr := n1.Addr().String()
	wantRefused(t, c, func(ctx context.Context) error {
		_, err := c.Call(ctx, "n2", anyMethod, nil)
		return err
	})
	testkit.Must(t, n1.Close())
	w.node("n2", func(cfg *Config) { cfg.Listen = addr })
	testkit.Await(t, "the right node is accepted", func() bool {
		_, err := c.Call(testContext(t), "n2", anyMethod, nil)
		return err == nil
	})
}

// dialRaw dials without our code above the carrier.
func dialRaw(t *testing.T, to *Transport, config *tls.Config) (session, error) {
	t.Helper()
	config.InsecureSkipVerify = true
	if to.cfg.Carrier == CarrierQUIC {
		udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		testkit.Must(t, err)
		qt := &quic.Transport{Conn: udp}
		t.Cleanup(func() {
			testkit.Must(t, qt.Close())
			testkit.Must(t, udp.Close())
		})
		conn, err := qt.Dial(testContext(t), to.Addr(), config, dialConfig())
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { _ = conn.CloseWithError(0, "") })
		return quicSession{conn}, nil
	}
	from := &Transport{}
	t.Cleanup(from.closers.wait)
	raw, err := from.connectTCP(testContext(t), to.Addr().String())
	testkit.Must(t, err)
	s, err := from.openTCPSession(testContext(t), raw, config, "")
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { s.end(codeClosed, "") })
	return s, nil
}

// awaitSessionEnd reads from a session until it ends, and returns why.
func awaitSessionEnd(t *testing.T, s session) error {
	t.Helper()
	if tcp, ok := s.(*tcpSession); ok {
		for _, stream := range tcp.all() {
			go func() { _, _ = io.Copy(io.Discard, stream) }()
		}
	}
	select {
	case <-s.Context().Done():
	case <-testContext(t).Done():
		t.Fatal("the connection stands, want it ended")
	}
	return context.Cause(s.Context())
}

// wantAlert expects a stranger's connection to end with the given alert, before or after its own
// half of the handshake.
func wantAlert(t *testing.T, s session, err error, alert tls.AlertError) {
	t.Helper()
	if err == nil {
		err = awaitSessionEnd(t, s)
	}
	if alert == alertNoApplicationProtocol && errors.Is(err, certs.ErrOtherProgram) {
		return
	}
	if got, ok := alertOf(err); !ok || got != alert {
		t.Fatalf("got %v, want the server's alert %d", err, alert)
	}
}

func TestStrangersAreRefused(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	lines := new(logLines)
	n1 := w.node("n1", func(c *Config) { c.Logger = lines.logger() })
	client := w.credentials("c1", certs.RoleClient)

	s, err := dialRaw(t, n1, &tls.Config{NextProtos: []string{protoClient}})
	wantAlert(t, s, err, alertCertificateRequired)
	lines.await(t, "refused a connection", "certificate")

	s, err = dialRaw(t, n1, &tls.Config{NextProtos: []string{"h3"}})
	wantAlert(t, s, err, alertNoApplicationProtocol)

	own := []tls.Certificate{client.Cert}
	s, err = dialRaw(t, n1, &tls.Config{NextProtos: []string{peerProtocols[0]}, Certificates: own})
	wantAlert(t, s, err, alertBadCertificate)
	testkit.Await(t, "all three are counted", func() bool { return n1.Stats().RefusedPeers == 3 })
}

func TestClientMayOnlyCall(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.node("n1", func(c *Config) { c.GossipKey = fill(gossipKeyBytes) })
	creds := w.credentials("c1", certs.RoleClient)
	for _, kind := range []streamKind{streamControl, streamData, streamGossip, streamBulk} {
		s, err := dialRaw(t, n1, creds.ClientTLS([]string{protoClient}, ""))
		testkit.Must(t, err)
		opened, err := s.openStream(testContext(t))
		testkit.Must(t, err)
		_, err = opened.Write(appendCluster(kind.hello(), 0))
		testkit.Must(t, err)
		wantBadFrame(t, s, `client "c1" opens a stream that only nodes may`)
	}
}

// wantBadFrame expects the server to end a connection with this reason.
func wantBadFrame(t *testing.T, s session, words ...string) {
	t.Helper()
	err := awaitSessionEnd(t, s)
	code, reason, ok := remoteEnd(err)
	if !ok || code != codeBadFrame || !containsAll(reason, words) {
		t.Fatalf("got %v, want code %d and %q", err, codeBadFrame, words)
	}
}

// remoteEnd returns the reason that the other side gave for ending a session.
func remoteEnd(err error) (endCode, string, bool) {
	if end, ok := errors.AsType[*endError](err); ok && end.remote {
		return end.code, end.reason, true
	}
	if end, ok := errors.AsType[*quic.ApplicationError](err); ok && end.Remote {
		return endCode(end.ErrorCode), end.ErrorMessage, true
	}
	return 0, "", false
}

func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	w, other := newCluster(t, "a"), newCluster(t, "a")
	n1 := w.node("n1")
	testkit.Must(t, pki.IssueClient(other.dir, "c9"))
	for what, test := range map[string]struct {
		change func(*Config)
		words  []string
	}{
		"port in use":         {func(c *Config) { c.Listen = n1.Addr().String() }, []string{n1.Addr().String(), "in use"}},
		"no address":          {func(c *Config) { c.Listen = "nonsense" }, []string{"nonsense"}},
		"client that accepts": {func(c *Config) { c.Accept = true }, []string{"only nodes accept"}},
		"no files":            {func(c *Config) { c.CAFile = "" }, []string{"CAFile"}},
		"missing CA":          {func(c *Config) { c.CAFile += ".no" }, []string{"CA certificate", "no such file"}},
		"CA that is none":     {func(c *Config) { c.CAFile = c.KeyFile }, []string{"no PEM certificate"}},
		"key of another":      {func(c *Config) { c.KeyFile = filepath.Join(w.dir, "n1.key") }, []string{"does not match"}},
		"certificate of another CA": {func(c *Config) {
			c.CertFile, c.KeyFile = filepath.Join(other.dir, "c9.crt"), filepath.Join(other.dir, "c9.key")
		}, []string{"does not stand under"}},
		"certificate without identity": {func(c *Config) {
			c.CertFile, c.KeyFile = forge(t, c.CAFile, filepath.Join(w.dir, "ca.key"))
		}, []string{"0 identity URIs"}},
		"certificate with two": {func(c *Config) {
			c.CertFile, c.KeyFile = forge(t, c.CAFile, filepath.Join(w.dir, "ca.key"),
				"manykv://a/node/x", "manykv://a/node/y")
		}, []string{"2 identity URIs"}},
		"short gossip key": {func(c *Config) { c.GossipKey = []byte("x") }, []string{"GossipKey has 1 bytes, want 32"}},
		"negative message": {func(c *Config) { c.MaxMessageBytes = -1 }, []string{"MaxMessageBytes -1"}},
		"negative wait":    {func(c *Config) { c.ConnectWait = -1 }, []string{"ConnectWait -1ns"}},
		"negative budget":  {func(c *Config) { c.InflightBytes = -1 }, []string{"InflightBytes -1"}},
	} {
		cfg := w.config("c1", certs.RoleClient)
		test.change(&cfg)
		got, err := Open(cfg)
		if err == nil {
			testkit.Must(t, got.Close())
			t.Errorf("%s: opened, want an error", what)
			continue
		}
		if !containsAll(err.Error(), test.words) {
			t.Errorf("%s: got %q, want it to say %q", what, err, test.words)
		}
	}
}
