package transport

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/netfault"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// crash ends a process as SIGKILL does: no peer is notified.
func crash(t *testing.T, n *Transport) {
	t.Helper()
	n.cancel(ErrClosed) // otherwise it opens another socket
	testkit.Must(t, n.socket.Load().udp.Close())
	n.cutTCP()
	if err := n.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		t.Fatal(err)
	}
}

// cutTCP closes all TCP sockets as the end of a process does, without final chunks.
func (t *Transport) cutTCP() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tcp != nil {
		_ = t.tcp.listener.Close() // Close will find it closed
	}
	var sessions []session
	for a := range t.accepted {
		sessions = append(sessions, a.session)
	}
	for _, l := range t.links {
		if conn := l.up(); conn != nil {
			sessions = append(sessions, conn.session)
		}
	}
	for _, s := range sessions {
		if tcp, ok := s.(*tcpSession); ok {
			for _, stream := range tcp.all() {
				stream.leaving.Store(true)
				_ = stream.raw.Close()
			}
		}
	}
}

func (s *tcpSession) all() []*tcpStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.streams))
}

// openAs starts a node that the test closes itself.
func (w *testCluster) openAs(name string, change func(*Config)) *Transport {
	w.t.Helper()
	cfg := w.config(name, certs.RoleNode)
	change(&cfg)
	n, err := Open(cfg)
	testkit.Must(w.t, err)
	w.setAddr(name, n.Addr().String())
	return n
}

func TestCrashedNodeIsFoundAgain(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	w := newCluster(t, "a")
	h := newBlockingHandler()
	key := [32]byte{1, 2, 3}
	n1 := w.openAs("n1", func(c *Config) { c.Handle, c.ResetKey = h.handle, key })
	addr := n1.Addr().String()
	n2 := w.node("n2")
	done := make(chan error, 1)
	go func() {
		_, err := n2.Call(context.Background(), "n1", anyMethod, nil)
		done <- err
	}()
	receive(t, "handler begins", h.began)
	crash(t, n1)
	w.node("n1", func(c *Config) { c.Listen, c.ResetKey = addr, key })
	// TCP notices the crash at once, and a quiet QUIC connection at its idle timeout.
	if err := receive(t, "call in flight ends", done); !errors.Is(err, ErrLost) {
		t.Fatalf("call in flight: got %v, want ErrLost", err)
	}
	answer, err := n2.Call(testContext(t), "n1", anyMethod, []byte("x"))
	testkit.Must(t, err)
	if string(answer) != "x" {
		t.Fatalf("got %q, want \"x\"", answer)
	}
}

func TestCallWaitsForANodeToStart(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.openAs("n1", func(*Config) {})
	addr := n1.Addr().String()
	testkit.Must(t, n1.Close())
	c := w.client("c1")
	done := make(chan error, 1)
	go func() {
		_, err := c.Call(context.Background(), "n1", anyMethod, nil)
		done <- err
	}()
	testkit.Await(t, "it dials", func() bool { return c.Stats().Dials > 0 })
	w.node("n1", func(c *Config) { c.Listen = addr })
	testkit.Must(t, receive(t, "call is answered", done))
}

func TestDeadNodeEndsCallsAtTheirDeadline(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.openAs("n1", func(*Config) {})
	testkit.Must(t, n1.Close())
	c := w.client("c1")
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_, err := c.Call(ctx, "n1", anyMethod, nil)
	if !errors.Is(err, ErrNotSent) || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %v, want ErrNotSent and context.DeadlineExceeded", err)
	}
}

// Not parallel: while other handshakes of the process wait, an attempt skips QUIC and so ends before ConnectWait.
func TestConnectWaitEndsBeforeTheCallersDeadline(t *testing.T) {
	w := newCluster(t, "a")
	n1 := w.openAs("n1", func(*Config) {})
	testkit.Must(t, n1.Close())
	for wait := 50 * time.Millisecond; ; wait *= 2 { // on a busy machine, the first attempt may take longer
		c := w.client("c1", func(cfg *Config) { cfg.ConnectWait = wait })
		_, err := c.Call(context.Background(), "n1", anyMethod, nil)
		if !errors.Is(err, ErrNotSent) || !errors.Is(err, errConnectWait) || errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want ErrNotSent because of ConnectWait", err)
		}
		if w.carrier == CarrierQUIC || strings.Contains(err.Error(), "connection refused") { // QUIC is never refused
			return
		}
		if wait > testWait/4 {
			t.Fatalf("got %v, want the reason", err)
		}
	}
}

func TestConnectWaitDoesNotBoundTheAnswer(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	w.node("n1")
	c := w.client("c1", func(cfg *Config) { cfg.ConnectWait = 1 }) // a nanosecond
	connect(t, c, "n1")
	_, err := c.Call(testContext(t), "n1", anyMethod, fill(1<<20))
	testkit.Must(t, err)
}

// proxy makes all others reach a node over a link that can fail.
func (w *testCluster) proxy(n *Transport) *netfault.Link {
	w.t.Helper()
	l := netfault.NewLink()
	w.t.Cleanup(l.Close)
	addr, err := l.Proxy(n.Addr())
	testkit.Must(w.t, err)
	w.setAddr(n.Self().Name, addr)
	return l
}

func TestSilentNodeIsNoticedInThreeSeconds(t *testing.T) {
	t.Parallel()
	quickly(t, keepAlive+idleWait+time.Second, silentNodeIsNoticed) // a timer may start a moment after the last packet
}

func silentNodeIsNoticed(t *testing.T) time.Duration {
	w := newCluster(t, "a")
	h := newBlockingHandler()
	n1 := w.node("n1", func(c *Config) { c.Handle = h.handle })
	proxy := w.proxy(n1)
	n2 := w.node("n2")
	done := make(chan error, 1)
	go func() {
		_, err := n2.Call(context.Background(), "n1", anyMethod, nil)
		done <- err
	}()
	receive(t, "handler begins", h.began)
	proxy.Set(netfault.Condition{Cut: true})
	began := time.Now()
	if err := receive(t, "call ends", done); !errors.Is(err, ErrLost) {
		t.Fatalf("got %v, want ErrLost", err)
	}
	took := time.Since(began)
	receive(t, "handler ends", h.ended)
	return took
}

func TestNewAddressDropsTheOldConnection(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	h := newBlockingHandler()
	w.node("n1", func(c *Config) { c.Handle = h.handle })
	c := w.client("c1")
	done := make(chan error, 1)
	go func() {
		_, err := c.Call(context.Background(), "n1", anyMethod, nil)
		done <- err
	}()
	receive(t, "handler begins", h.began)
	w.node("n1") // at another address now
	_, err := c.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	if err := receive(t, "call in flight ends", done); !errors.Is(err, ErrLost) {
		t.Fatalf("call in flight: got %v, want ErrLost", err)
	}
	testkit.Await(t, "the old connection is gone", func() bool { return c.Stats().Dialled == 1 })
}

// The test is serial, because its flood of datagrams would delay those of other tests.
func TestGarbageIsIgnored(t *testing.T) {
	w := newSteadyCluster(t, "a")
	n1 := w.node("n1", func(c *Config) { c.GossipKey = fill(gossipKeyBytes) })
	c := w.client("c1")
	_, err := c.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	udp, err := net.DialUDP("udp", nil, n1.Addr())
	testkit.Must(t, err)
	defer func() { testkit.Must(t, udp.Close()) }()
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	for i := range 20000 {
		b := make([]byte, 1+random.IntN(maxPacketBytes))
		_, _ = source.Read(b) // never fails
		if i%4 == 0 {
			b[0] = gossipPrefix
		}
		if _, err := udp.Write(b); err != nil {
			t.Fatal(err)
		}
		if i%1000 == 0 {
			if _, err := c.Call(testContext(t), "n1", anyMethod, b); err != nil {
				t.Fatalf("call among garbage: %v", err)
			}
		}
	}
	_, err = c.Call(testContext(t), "n1", anyMethod, fill(1<<20))
	testkit.Must(t, err)
	if s := n1.Stats(); s.ForgedPackets == 0 || s.PacketsIn != 0 || len(n1.Packets()) != 0 {
		t.Fatalf("got %d packets under our key and %d forged, want none and some", s.PacketsIn, s.ForgedPackets)
	}
	if n := c.Stats().connected(); n != 1 {
		t.Fatalf("dialled %d times, want the connection to survive", n)
	}
}
