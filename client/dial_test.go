package client_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
)

// tunnelConn hides where a connection leads, and can lose what arrives on it.
type tunnelConn struct {
	net.Conn
	deaf, probed *atomic.Bool
}

func (tunnelConn) RemoteAddr() net.Addr { return &net.UnixAddr{Name: "tunnel"} }

func (c tunnelConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.deaf.Load() {
			return n, err
		}
	}
}

func (c tunnelConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("manykv-probe")) { // among the protocols of a TLS hello
		c.probed.Store(true)
	}
	return c.Conn.Write(b)
}

// Only Dial can reach the node: the names are not even valid in DNS.
func TestDialOpensEveryConnection(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	hidden := n.addr
	n.addr = "n1..tunnel:7400"
	w.form(n)
	var deaf, probed atomic.Bool
	cfg := w.config("seed..tunnel:7400")
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if !strings.HasSuffix(address, "..tunnel:7400") {
			t.Errorf("dialled %s, want a name from Addrs or the map", address)
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, hidden)
		if err != nil {
			return nil, err
		}
		return tunnelConn{conn, &deaf, &probed}, nil
	}
	c := w.open(cfg)
	testkit.Must(t, c.CreateBucket(t.Context(), "files"))
	b, err := c.Bucket(t.Context(), "files")
	testkit.Must(t, err)

	deaf.Store(true)
	var call sync.WaitGroup
	defer call.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	call.Go(func() { _, _, _ = b.Get(ctx, "key") }) // it only has to wait
	testkit.Await(t, "a probe through Dial", probed.Load)
}

func TestDialMayBeSlow(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	cfg := w.config(n.addr)
	cfg.Through = true
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		wait.For(ctx, 1200*time.Millisecond) // longer than a direct connection may take
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	w.open(cfg)
}

func TestQUICDoesNotBypassDial(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var dials atomic.Int32
	cfg := w.config(n.addr)
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) {
		if dials.Add(1) == 5 {
			cancel()
		}
		return nil, errors.New("the tunnel is closed")
	}
	if _, err := client.Open(ctx, cfg); err == nil || !strings.Contains(err.Error(), "the tunnel is closed") {
		t.Errorf("got %v, want the error of Dial", err)
	}
	cfg.Carrier = "quic"
	if _, err := client.Open(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "cannot use Dial") {
		t.Errorf("got %v, want a refusal of the carrier", err)
	}
}

func TestNodesWaitsForASlowHandshake(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	cfg := w.config(n.addr)
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		wait.For(ctx, 300*time.Millisecond) // longer than one request waits for a connection
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	_, err := w.open(cfg).Nodes(t.Context())
	testkit.Must(t, err)
}
