package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/quic-go/quic-go"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

func TestStalledRequestStreamsDoNotBlockEntries(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	w.carrier = CarrierQUIC
	var box mailbox
	var calls sync.WaitGroup
	defer calls.Wait()
	stall, resume := context.WithCancel(testContext(t))
	defer resume()
	stalled := make(chan struct{}, 2*busyRequestStreams)
	w.node("n1", func(c *Config) {
		c.Receive = box.receive
		c.Quick = func(byte) bool { return true } // so the handler stops its stream's reader
		c.Handle = func(context.Context, certs.Identity, byte, []byte) ([]byte, error) {
			stalled <- struct{}{}
			<-stall.Done()
			return nil, nil
		}
	})
	n2 := w.node("n2")
	conn := connFor(t, n2, forRequests)
	large := fill(2 * firstStreamWindow)
	for _, s := range conn.requestStreams() {
		calls.Go(func() { _, _ = s.roundTrip(stall, anyMethod, nil) }) // both calls end with the stall
		receive(t, "the reader stalls", stalled)
		calls.Go(func() { _, _ = s.roundTrip(stall, anyMethod, large) })
	}
	testkit.Await(t, "the streams' windows are full", func() bool {
		return conn.session.(quicSession).ConnectionStats().BytesSent >= busyRequestStreams*firstStreamWindow
	})
	testkit.Must(t, n2.Send("n1", QueueData, large))
	testkit.Await(t, "the entries arrive, or the connection ends", func() bool { return box.count() == 1 || !conn.alive() })
	testkit.Must(t, context.Cause(conn.session.Context()))
}

// The limits of a node are those for any caller, because QUIC announces them before the caller is known.
func TestUnreadDataOfAQUICClientIsBounded(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	testkit.Must(t, err)
	qt := &quic.Transport{Conn: udp}
	defer func() { testkit.Must(t, errors.Join(qt.Close(), udp.Close())) }()
	_, err = qt.Listen(w.credentials("n1", certs.RoleNode).ServerTLS([]string{protoClient}), acceptConfig())
	testkit.Must(t, err)
	config := w.credentials("c1", certs.RoleClient).ClientTLS([]string{protoClient}, "n1")
	piece := make([]byte, 64<<10)
	for streams, want := range map[int]int{busyRequestStreams: 4 << 20, maxIncomingStreams: 24 << 20} {
		var conn *quic.Conn
		testkit.Await(t, "the client connects", func() bool {
			conn, err = qt.Dial(testContext(t), udp.LocalAddr(), config, dialConfig())
			return err == nil
		})
		sent := 0
		for range streams {
			s, err := conn.OpenStream()
			testkit.Must(t, err)
			for sent <= want && s.TryWriteAll(piece) == nil {
				sent += len(piece)
			}
		}
		testkit.Must(t, conn.CloseWithError(0, ""))
		if sent != want {
			t.Errorf("%d streams may send %d bytes that nobody reads, want %d", streams, sent, want)
		}
	}
}

func TestARequestToARestartedNodeResetsTheOldConnection(t *testing.T) {
	t.Parallel()
	var ended error
	for range 5 { // on a busy machine, the idle timeout may come before the restart
		ended = endAfterRestart(t)
		if _, ok := errors.AsType[*quic.StatelessResetError](ended); ok {
			return
		}
	}
	t.Errorf("the connection ended with %v, want a stateless reset", ended)
}

// endAfterRestart restarts a node during a call, sends another request, and returns why the connection has ended.
func endAfterRestart(t *testing.T) error {
	w := newCluster(t, "a")
	w.carrier = CarrierQUIC
	h := newBlockingHandler()
	key := [32]byte{1, 2, 3}
	n1 := w.openAs("n1", func(c *Config) { c.Handle, c.ResetKey = h.handle, key })
	addr := n1.Addr().String()
	conn := connFor(t, w.node("n2"), forRequests)
	ctx, s := testContext(t), conn.requestStreams()[0]
	done := make(chan error, 1)
	go func() {
		_, err := s.roundTrip(ctx, anyMethod, nil)
		done <- err
	}()
	receive(t, "handler begins", h.began)
	// After a keep-alive, nothing is left to retransmit, which would also provoke a reset.
	quiet, cancel := context.WithTimeout(ctx, proofWait)
	defer cancel()
	conn.session.responds(quiet)
	crash(t, n1)
	w.node("n1", func(c *Config) { c.Listen, c.ResetKey = addr, key })
	if _, err := s.roundTrip(ctx, anyMethod, fill(32)); err == nil {
		t.Error("the new process answered on the old connection")
	}
	if err := receive(t, "call in flight ends", done); !errors.Is(err, ErrLost) {
		t.Errorf("call in flight: got %v, want ErrLost", err)
	}
	receive(t, "the connection ends", conn.session.Context().Done())
	return context.Cause(conn.session.Context())
}
