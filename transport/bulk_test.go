package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// mirror reads everything, then sends it back.
func mirror(_ certs.Identity, conn net.Conn) {
	all, err := io.ReadAll(io.LimitReader(conn, bulkSize))
	if err == nil {
		_, _ = conn.Write(all)
	}
}

const bulkSize = 8 << 20

// bulkHandler is a bulk handler that reports its streams and keeps them open until the test ends or they
// fail.
type bulkHandler struct {
	conns chan net.Conn
	froms chan certs.Identity
	ended chan error // the error that ended the Read of each
}

func newBulkHandler() *bulkHandler {
	return &bulkHandler{conns: make(chan net.Conn, 16), froms: make(chan certs.Identity, 16), ended: make(chan error, 16)}
}

// take reports a stream, and reads it until it ends or fails.
func (h *bulkHandler) take(from certs.Identity, conn net.Conn) {
	h.froms <- from
	h.conns <- conn
	_, err := io.Copy(io.Discard, conn)
	h.ended <- err
}

func (w *testCluster) bulk(from *Transport, to string) net.Conn {
	w.t.Helper()
	conn, err := from.DialBulk(testContext(w.t), to)
	testkit.Must(w.t, err)
	return conn
}

func TestBulkCarriesBothWaysOnAConnectionOfItsOwn(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	n1, n2 := w.node("n1", func(c *Config) { c.Bulk = mirror }), w.node("n2")
	_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	var running sync.WaitGroup
	for i := range 2 {
		conn := w.bulk(n2, "n1")
		sent := fill(bulkSize + i)[i:]
		running.Go(func() {
			if n, err := conn.Write(sent); n != len(sent) || err != nil {
				t.Errorf("wrote %d bytes, %v, want %d", n, err, len(sent))
			}
			got, err := io.ReadAll(conn)
			if err != nil || !bytes.Equal(got, sent) {
				t.Errorf("got %d bytes and %v, want what was sent", len(got), err)
			}
			testkit.Must(t, conn.Close())
			testkit.Must(t, conn.Close()) // again
		})
	}
	running.Wait()
	s := n2.Stats()
	if s.connected() != 2 || s.BulkOut != 2*bulkSize || s.BulkIn != 2*bulkSize {
		t.Errorf("dialled %d times, %d bytes out, %d in, want 2, %d and %d", s.connected(), s.BulkOut, s.BulkIn, 2*bulkSize, 2*bulkSize)
	}
	if s := n1.Stats(); s.BulkIn != 2*bulkSize || s.BulkOut != 2*bulkSize {
		t.Errorf("n1 counted %d bytes in and %d out", s.BulkIn, s.BulkOut)
	}
}

func TestBulkHandlerKnowsWhoSends(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	h := newBulkHandler()
	w.node("n1", func(c *Config) { c.Bulk = h.take })
	n2 := w.node("n2")
	conn := w.bulk(n2, "n1")
	if from := receive(t, "stream", h.froms); from != n2.Self() {
		t.Fatalf("stream from %s, want %s", from, n2.Self())
	}
	testkit.Must(t, conn.Close())
	testkit.Must(t, receive(t, "handler reads to the end", h.ended))
	if _, err := conn.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
		t.Errorf("write after Close: got %v, want %v", err, net.ErrClosed)
	}
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("read after Close: got %v, want %v", err, net.ErrClosed)
	}
}

// What a handler writes before it returns arrives, although its return ends the stream.
func TestBulkAnswerOutlivesItsHandler(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	w.node("n1", func(c *Config) {
		c.Bulk = func(_ certs.Identity, conn net.Conn) { _, _ = conn.Write([]byte("no")) }
	})
	conn := w.bulk(w.node("n2"), "n1")
	// The handler does not read, so writing fails, but the answer still arrives.
	var failure error
	data := make([]byte, 2*maxStreamWindow)
	for range 100 {
		_, failure = conn.Write(data)
		if failure != nil {
			break
		}
	}
	if failure == nil {
		t.Error("writes to a handler that has returned: got no error")
	}
	if got, err := io.ReadAll(conn); err != nil || string(got) != "no" {
		t.Errorf("got %q, %v, want the handler's answer", got, err)
	}
	testkit.Must(t, conn.Close())
}

func TestFullBulkStreamHoldsUpNobody(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	var box mailbox
	stuck := make(chan struct{})
	w.node("n1", func(c *Config) {
		c.Receive = box.receive
		c.Bulk = func(certs.Identity, net.Conn) { <-stuck }
	})
	n2 := w.node("n2")
	var running sync.WaitGroup
	defer running.Wait()
	defer close(stuck)
	data := make([]byte, 2*maxConnWindow)
	for range maxBulkStreams {
		conn := w.bulk(n2, "n1")
		running.Go(func() { _, _ = conn.Write(data) })
		defer conn.Close()
	}
	sent := uint64(0)
	testkit.Await(t, "all windows are full", func() bool {
		before := sent
		sent = n2.Stats().BulkOut
		return sent == before && sent >= firstStreamWindow
	})
	_, err := n2.Call(testContext(t), "n1", anyMethod, fill(1<<20))
	testkit.Must(t, err)
	connect(t, n2, "n1")
	testkit.Must(t, n2.Send("n1", QueueControl, []byte("beat")))
	testkit.Await(t, "the message arrives", func() bool { return box.count() == 1 })
}

func TestWhoMayNotDialBulk(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	h := newBulkHandler()
	n1 := w.node("n1", func(c *Config) { c.Bulk = h.take })
	n2, n3 := w.node("n2"), w.node("n3")
	for _, test := range []struct {
		what string
		from *Transport
		to   string
		want string
	}{
		{"client", w.client("c1"), "n1", "only nodes"},
		{"no such node", n2, "n9", "address unknown"},
		{"node without bulk", n3, "n2", "accepts no bulk streams"},
	} {
		conn, err := test.from.DialBulk(testContext(t), test.to)
		if !errors.Is(err, ErrNotSent) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, %v, want ErrNotSent with %q", test.what, conn, err, test.want)
		}
	}
	if got := n2.Stats().RefusedBulk; got != 1 {
		t.Errorf("n2 counted %d refused streams, want 1", got)
	}
	w.setAddr("n4", n1.Addr().String())
	for range 2 {
		wantRefused(t, n2, func(ctx context.Context) error {
			_, err := n2.DialBulk(ctx, "n4")
			return err
		}, `node "n1", want "n4"`)
	}
}

func TestBulkToAnotherCAIsRefusedByTheListener(t *testing.T) {
	t.Parallel()
	ours, theirs := newCluster(t, "a"), newCluster(t, "a")
	h := newBulkHandler()
	n1 := ours.node("n1", func(c *Config) { c.Bulk = h.take })
	n2 := theirs.node("n2", theirs.alsoTrust(ours)) // trusts our CA, but has a certificate of another one
	theirs.setAddr("n1", n1.Addr().String())
	wantRefused(t, n2, func(ctx context.Context) error {
		_, err := n2.DialBulk(ctx, "n1")
		return err
	}, "the server refused our certificate")
	if len(h.conns) != 0 {
		t.Error("the handler ran, want it not to")
	}
}

func TestDialBulkEndsWithItsContext(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.openAs("n1", func(*Config) {})
	testkit.Must(t, n1.Close())
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_, err := w.node("n2").DialBulk(ctx, "n1")
	if !errors.Is(err, ErrNotSent) || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %v, want ErrNotSent and context.DeadlineExceeded", err)
	}
}

func TestBulkStreamsAreBounded(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	h := newBulkHandler()
	n1 := w.node("n1", func(c *Config) { c.Bulk = h.take })
	n2 := w.node("n2")
	var conns []net.Conn
	for range maxBulkStreams {
		conns = append(conns, w.bulk(n2, "n1"))
	}
	_, err := n2.DialBulk(testContext(t), "n1")
	if !errors.Is(err, ErrNotSent) || !strings.Contains(err.Error(), "4 bulk streams") {
		t.Fatalf("got %v, want ErrNotSent because there are 4", err)
	}
	// Another node's streams are counted separately.
	testkit.Must(t, w.bulk(w.node("n3"), "n1").Close())
	testkit.Must(t, conns[0].Close())
	for range 2 {
		receive(t, "a handler ends", h.ended)
	}
	testkit.Await(t, "the place is free", func() bool {
		conn, err := n2.DialBulk(testContext(t), "n1")
		if err == nil {
			testkit.Must(t, conn.Close())
		}
		return err == nil
	})
	if s := n1.Stats(); s.RefusedBulk == 0 || s.BadStreams != 0 {
		t.Fatalf("refused %d streams and ended %d connections, want some and none", s.RefusedBulk, s.BadStreams)
	}
	for _, conn := range conns {
		testkit.Must(t, conn.Close())
	}
}

// A node with a valid certificate but other code: its welcome is invalid.
func TestStrangeWelcomeIsRefused(t *testing.T) {
	t.Parallel()
	byQUIC(t)
	w := newCluster(t, "a")
	n2 := w.node("n2")
	creds := w.credentials("n1", certs.RoleNode)
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Must(t, err)
	qt := &quic.Transport{Conn: udp}
	listener, err := qt.Listen(creds.ServerTLS(peerProtocols[:1]), acceptConfig())
	testkit.Must(t, err)
	w.setAddr("n1", udp.LocalAddr().String())
	var running sync.WaitGroup
	defer running.Wait()
	defer func() {
		testkit.Must(t, qt.Close())
		testkit.Must(t, udp.Close())
	}()
	running.Go(func() {
		qc, err := listener.Accept(testContext(t))
		testkit.Must(t, err)
		s, err := qc.AcceptStream(testContext(t))
		testkit.Must(t, err)
		_, err = s.Write([]byte("hello"))
		testkit.Must(t, err)
		<-qc.Context().Done()
	})
	_, err = n2.DialBulk(testContext(t), "n1")
	if !errors.Is(err, ErrNotSent) || !strings.Contains(err.Error(), "welcomes with 68 65 6c 6c") {
		t.Fatalf("got %v, want ErrNotSent because of the welcome", err)
	}
}
