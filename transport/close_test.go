package transport

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

func TestCloseLetsHandlersFinish(t *testing.T) {
	t.Parallel()
	quickly(t, closeWait, handlerFinishes)
}

// handlerFinishes closes a node during a call, and returns how long the answer took. If that is more than Close waits, the call
// may have failed.
func handlerFinishes(t *testing.T) time.Duration {
	w := newCluster(t, "a")
	began, release := make(chan struct{}), make(chan struct{})
	n1 := w.openAs("n1", func(c *Config) {
		c.Handle = func(context.Context, certs.Identity, byte, []byte) ([]byte, error) {
			close(began)
			<-release
			return fill(1 << 20), nil
		}
	})
	c := w.client("c1")
	type result struct {
		answer []byte
		err    error
	}
	done := make(chan result, 1)
	go func() {
		answer, err := c.Call(context.Background(), "n1", anyMethod, nil)
		done <- result{answer, err}
	}()
	receive(t, "handler begins", began)
	closing, closed := time.Now(), make(chan error, 1)
	go func() { closed <- n1.Close() }()
	testkit.Await(t, "closing begins", n1.gate.closed)
	brief, cancel := context.WithTimeout(context.Background(), closeWait)
	defer cancel()
	_, refusal := c.Call(brief, "n1", anyMethod, nil)
	close(release)
	r := receive(t, "answer", done)
	took := time.Since(closing)
	testkit.Must(t, receive(t, "Close returns", closed))
	if took <= closeWait {
		if !errors.Is(refusal, ErrNotSent) || !errors.Is(refusal, errPeerClosing) {
			t.Errorf("a call during Close: got %v, want it not sent because the node is shutting down", refusal)
		}
		if r.err != nil || len(r.answer) != 1<<20 {
			t.Fatalf("got %d bytes and %v, want the whole answer", len(r.answer), r.err)
		}
	}
	return took
}

func TestCloseCutsOffHandlersThatStay(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	h := newBlockingHandler()
	n1 := w.openAs("n1", func(c *Config) { c.Handle = h.handle })
	c := w.client("c1")
	done := make(chan error, 1)
	go func() {
		_, err := c.Call(context.Background(), "n1", anyMethod, nil)
		done <- err
	}()
	receive(t, "handler begins", h.began)
	testkit.Must(t, n1.Close())
	select {
	case <-h.ended:
	default:
		t.Fatal("Close returned before the handler")
	}
	if err := receive(t, "call ends", done); !errors.Is(err, ErrLost) {
		t.Fatalf("got %v, want ErrLost", err)
	}
}
