package transport

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// blockingHandler is a handler that reports its context and waits until that ends.
type blockingHandler struct{ began, ended chan error }

func newBlockingHandler() *blockingHandler {
	return &blockingHandler{began: make(chan error, 8), ended: make(chan error, 8)}
}

func (h *blockingHandler) handle(ctx context.Context, _ certs.Identity, _ byte, _ []byte) ([]byte, error) {
	h.began <- nil
	<-ctx.Done()
	h.ended <- ctx.Err()
	return nil, ctx.Err()
}

func TestCancelReachesTheHandler(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	h := newBlockingHandler()
	w.node("n1", func(c *Config) { c.Handle = h.handle })
	c := w.client("c1")
	ctx, cancel := context.WithCancel(testContext(t))
	done := make(chan error, 1)
	go func() {
		_, err := c.Call(ctx, "n1", anyMethod, []byte("x"))
		done <- err
	}()
	receive(t, "handler begins", h.began)
	cancel()
	if err := receive(t, "call returns", done); !errors.Is(err, ErrLost) || !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want ErrLost and context.Canceled", err)
	}
	if err := receive(t, "handler ends", h.ended); !errors.Is(err, context.Canceled) {
		t.Fatalf("handler's context ended with %v, want context.Canceled", err)
	}
}

func TestDeadlineReachesTheHandler(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	deadlines := make(chan time.Duration, 2)
	w.node("n1", func(c *Config) {
		c.Handle = func(ctx context.Context, _ certs.Identity, _ byte, _ []byte) ([]byte, error) {
			at, ok := ctx.Deadline()
			if !ok {
				deadlines <- 0
				return nil, nil
			}
			deadlines <- time.Until(at)
			return nil, nil
		}
	})
	c := w.client("c1")
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	_, err := c.Call(ctx, "n1", anyMethod, nil)
	testkit.Must(t, err)
	if left := <-deadlines; left < 59*time.Minute || left > time.Hour+time.Second {
		t.Fatalf("handler has %s left, want an hour", left)
	}
	_, err = c.Call(context.Background(), "n1", anyMethod, nil)
	testkit.Must(t, err)
	if left := <-deadlines; left != 0 {
		t.Fatalf("handler has %s left, want no deadline", left)
	}
}

func TestHandlerEndsAtTheDeadlineItself(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	h := newBlockingHandler()
	n1 := w.node("n1", func(c *Config) { c.Handle = h.handle })
	// A caller that never sends a cancel frame.
	_, stream := openRawStream(t, w, n1)
	_, err := stream.Write(header{kind: frameRequest, id: 1, deadline: 20}.append(nil))
	testkit.Must(t, err)
	if err := receive(t, "handler ends", h.ended); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("handler's context ended with %v, want context.DeadlineExceeded", err)
	}
}

func TestHandlerEndsWithItsConnection(t *testing.T) {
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
	c.Forget("n1")
	if err := receive(t, "call returns", done); !errors.Is(err, ErrLost) {
		t.Fatalf("got %v, want ErrLost", err)
	}
	receive(t, "handler ends", h.ended)
}

func TestCancelDropsHalfAnAnswer(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	answer := make([]byte, 64<<20)
	began := make(chan uint64, 1)
	c := w.client("c1")
	n1 := w.node("n1", func(cfg *Config) {
		cfg.Handle = func(context.Context, certs.Identity, byte, []byte) ([]byte, error) {
			began <- c.Stats().BytesIn
			return answer, nil
		}
	})
	for range 3 {
		ctx, cancel := context.WithCancel(testContext(t))
		done := make(chan error, 1)
		go func() {
			_, err := c.Call(ctx, "n1", anyMethod, nil)
			done <- err
		}()
		before := receive(t, "the handler runs", began)
		testkit.Await(t, "the answer begins", func() bool { return c.Stats().BytesIn > before })
		cancel()
		if err := receive(t, "call returns", done); err != nil && !errors.Is(err, ErrLost) {
			t.Fatalf("got %v, want ErrLost", err)
		}
	}
	testkit.Await(t, "the node lets go of the answers", func() bool { return n1.Stats().InflightBytes == 0 })
	if got := c.Stats().BytesIn; got >= 3*uint64(len(answer)) {
		t.Fatalf("%d bytes of unwanted answers came, want less than all %d", got, 3*len(answer))
	}
}

func TestCancelDropsHalfARequest(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	const unanswered = 2 // it stays in flight even if all of it arrives before it is cancelled
	n1 := w.node("n1", func(c *Config) {
		c.Handle = func(ctx context.Context, _ certs.Identity, method byte, req []byte) ([]byte, error) {
			if method == unanswered {
				<-ctx.Done()
			}
			return req, nil
		}
	})
	c := w.client("c1")
	_, err := c.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	ctx, cancel := context.WithCancel(testContext(t))
	done := make(chan error, 1)
	go func() {
		_, err := c.Call(ctx, "n1", unanswered, make([]byte, 64<<20))
		done <- err
	}()
	testkit.Await(t, "the request arrives", func() bool { return n1.Stats().InflightBytes >= 64<<20 })
	cancel()
	if err := receive(t, "call returns", done); err != nil && !errors.Is(err, ErrLost) {
		t.Fatalf("got %v, want ErrLost", err)
	}
	testkit.Await(t, "the node lets go of the request", func() bool { return n1.Stats().InflightBytes == 0 })
	for range busyRequestStreams { // every stream still works
		_, err = c.Call(testContext(t), "n1", anyMethod, fill(1000))
		testkit.Must(t, err)
	}
}
