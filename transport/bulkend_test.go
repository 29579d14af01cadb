package transport

import (
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestUnusedBulkConnectionIsClosed(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	n1 := w.node("n1", func(c *Config) { c.Bulk = mirror })
	n2 := w.node("n2")
	_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	testkit.Must(t, w.bulk(n2, "n1").Close())
	testkit.Await(t, "only the connection for calls is left", func() bool {
		return n2.Stats().Dialled == 1 && n1.Stats().Accepted == 1
	})
	testkit.Must(t, w.bulk(n2, "n1").Close())
	if n := n2.Stats().connected(); n != 3 {
		t.Fatalf("dialled %d times, want 3: for calls, and twice for bulk", n)
	}
}

func TestBulkConnectionInUseIsKept(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	h := newBulkHandler()
	w.node("n1", func(c *Config) { c.Bulk = h.take })
	n2 := w.node("n2")
	conn := w.bulk(n2, "n1")
	l, err := n2.linkTo(forBulk, "n1")
	testkit.Must(t, err)
	d := l.up()
	for range 3 {
		if d.retire() {
			t.Fatal("retired with an open stream")
		}
	}
	testkit.Must(t, conn.Close())
	if d.retire() {
		t.Fatal("retired as soon as its stream was closed")
	}
	if !d.retire() || d.enter() || l.up() != nil {
		t.Fatal("unused twice in a row: want it retired, and nobody let in")
	}
	testkit.Must(t, w.bulk(n2, "n1").Close()) // on another connection
}

func TestCloseEndsBulk(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	h := newBulkHandler()
	n1 := w.openAs("n1", func(c *Config) { c.Bulk = h.take })
	n2 := w.openAs("n2", func(*Config) {})
	n3 := w.node("n3")
	var writers sync.WaitGroup
	failed := make(chan error, 2)
	for _, n := range []*Transport{n2, n3} {
		conn := w.bulk(n, "n1")
		writers.Go(func() {
			var err error
			piece := fill(bulkPiece)
			for err == nil {
				_, err = conn.Write(piece)
			}
			failed <- err
			testkit.Must(t, conn.Close())
		})
	}
	testkit.Await(t, "both send", func() bool { return n2.Stats().BulkOut > 1<<20 && n3.Stats().BulkOut > 1<<20 })
	testkit.Must(t, n2.Close()) // the sender
	if err := receive(t, "n2's write ends", failed); err == nil {
		t.Error("n2 went on writing")
	}
	if err := receive(t, "n2's handler at n1 ends", h.ended); err == nil {
		t.Error("n1 read a proper end, want an error")
	}
	testkit.Must(t, n1.Close()) // the receiver
	select {
	case err := <-h.ended:
		if err == nil {
			t.Error("n1 read a proper end, want an error")
		}
	default:
		t.Error("Close returned before the handler")
	}
	if err := receive(t, "n3's write ends", failed); err == nil {
		t.Error("n3 went on writing")
	}
	writers.Wait()
	if _, err := n1.DialBulk(testContext(t), "n3"); !errors.Is(err, ErrNotSent) || !errors.Is(err, ErrClosed) {
		t.Errorf("DialBulk of a closed transport: got %v, want ErrNotSent and ErrClosed", err)
	}
}

// Close does not wait for a peer to close a connection that carries no answers.
func TestCloseIsNotHeldUpByBulk(t *testing.T) {
	t.Parallel()
	quickly(t, closeWait-1, func(t *testing.T) time.Duration { // the time that Close gives to answers
		w := newCluster(t, "a")
		h := newBulkHandler()
		n1 := w.openAs("n1", func(c *Config) { c.Bulk = h.take })
		conn := w.bulk(w.node("n2"), "n1")
		began := time.Now()
		testkit.Must(t, n1.Close())
		took := time.Since(began)
		testkit.Must(t, conn.Close())
		return took
	})
}

func TestPeerKilledDuringBulk(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	h := newBulkHandler()
	n1 := w.openAs("n1", func(c *Config) { c.Bulk = h.take })
	n2 := w.node("n2", func(c *Config) { c.Bulk = h.take })
	out := w.bulk(n2, "n1")
	receive(t, "stream at n1", h.conns)
	_ = w.bulk(n1, "n2")
	receive(t, "stream at n2", h.conns)
	failed := make(chan error, 1)
	go func() {
		var err error
		piece := fill(bulkPiece)
		for err == nil {
			_, err = out.Write(piece)
		}
		failed <- err
	}()
	testkit.Await(t, "n2 sends", func() bool { return n2.Stats().BulkOut > 1<<20 })
	crash(t, n1)
	if err := receive(t, "write ends", failed); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("write: got %v, want an error", err)
	}
	for range 2 { // n1's own, and n2's of the stream that n1 opened
		if err := receive(t, "handler ends", h.ended); err == nil {
			t.Error("handler read a proper end, want an error")
		}
	}
	testkit.Must(t, out.Close())
}

func TestNewAddressEndsBulk(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	h := newBulkHandler()
	w.node("n1", func(c *Config) { c.Bulk = h.take })
	n2 := w.node("n2")
	conn := w.bulk(n2, "n1")
	n2.Forget("n1")
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the stream to fail", err)
	}
	receive(t, "handler ends", h.ended)
	testkit.Must(t, conn.Close())
	testkit.Must(t, w.bulk(n2, "n1").Close()) // on another connection
}
