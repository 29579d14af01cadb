package client_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// With Through, the client tries another node if the first is unreachable, and stays
// with the one that answers.
func TestThroughFailsOver(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	cfg := w.config(silence(t), n.addr)
	cfg.Through = true
	c := w.open(cfg)
	ctx := t.Context()
	testkit.Must(t, c.CreateBucket(ctx, "files")) // finds the node that answers
	var b *client.Bucket
	promptly(t, 400*time.Millisecond, func() { // without asking the dead node again
		var err error
		b, err = c.Bucket(ctx, "files")
		testkit.Must(t, err)
		testkit.Must(t, b.Set(ctx, "a", []byte("1")))
	})
	if value, found, err := b.Get(ctx, "a"); string(value) != "1" || !found || err != nil {
		t.Errorf("a is %q, %v, %v", value, found, err)
	}
}

// With Through, the client waits for a node that restarts, unless it had accepted the
// request.
func TestThroughWaitsForANode(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	cfg := w.config(n.addr)
	cfg.Through = true
	c := w.open(cfg)
	ctx := t.Context()
	testkit.Must(t, c.CreateBucket(ctx, "files"))
	b, err := c.Bucket(ctx, "files")
	testkit.Must(t, err)
	testkit.Must(t, n.trans.Close())
	brief, cancel := context.WithTimeout(ctx, 700*time.Millisecond) // longer than the wait for a connection
	defer cancel()
	var batch *kv.BatchError
	if err := b.Set(brief, "a", nil); !errors.Is(err, kv.ErrUnavailable) || !errors.As(err, &batch) || brief.Err() == nil {
		t.Errorf("%v, want it not applied when the time is up", err)
	}
	done := make(chan error, 1)
	go func() { done <- b.Set(ctx, "a", []byte("1")) }()
	n.listen(n.addr)
	testkit.Must(t, <-done)
	if value, _ := w.value("a"); string(value) != "1" {
		t.Errorf("a is %q", value)
	}
}

// A write in flight when its node stops is retried at another and applied once. The
// next call starts with that one.
func TestThroughSendsAgain(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	arrived, ended := make(chan struct{}), make(chan struct{})
	n1, n2 := w.node("n1"), w.node("n2")
	w.form(n1, n2)
	cfg := w.config(n1.addr, n2.addr)
	cfg.Through = true
	opened := make(chan struct{})
	n2.hangs(func(byte) { <-opened }) // the client begins with the node that answers first
	c := w.open(cfg)
	close(opened)
	ctx := t.Context()
	testkit.Must(t, c.CreateBucket(ctx, "files"))
	b, err := c.Bucket(ctx, "files")
	testkit.Must(t, err)
	var batches atomic.Int32
	if n, err := b.Increment(ctx, "n", 1); n != 1 || err != nil {
		t.Fatalf("the sum is %d, %v", n, err)
	}
	n1.applies(func(method byte) {
		if method == wire.MethodBatch {
			close(arrived)
			<-ended
		}
	})
	n2.hangs(func(method byte) {
		if method == wire.MethodBatch {
			batches.Add(1)
		}
	})
	done := make(chan error, 1)
	go func() {
		n, err := b.Increment(ctx, "n", 1)
		if n != 2 {
			t.Errorf("the sum is %d, want 2", n)
		}
		done <- err
	}()
	<-arrived
	closed := make(chan error, 1)
	go func() { closed <- n1.trans.Close() }() // it returns when the handler does
	testkit.Must(t, <-done)
	close(ended)
	testkit.Must(t, <-closed)
	if n := batches.Load(); n != 1 {
		t.Errorf("the write was sent to the other node %d times, want once", n)
	}
	promptly(t, 400*time.Millisecond, func() { testkit.Must(t, b.Set(ctx, "a", []byte("2"))) }) // without asking the lost node again
	if value, _ := w.value("n"); string(value) != "2" {
		t.Errorf("n is %q", value)
	}
}

// TestACauseDoesNotDecideTheOutcome: errgroup cancels a write that is in flight with the error of one that was never sent.
func TestACauseDoesNotDecideTheOutcome(t *testing.T) {
	t.Parallel()
	for _, through := range []bool{false, true} {
		w := newFakeCluster(t, "test")
		n1 := w.node("n1")
		w.form(n1)
		cfg := w.config(n1.addr)
		cfg.Through = through
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(t.Context(), "files"))
		b, err := c.Bucket(t.Context(), "files")
		testkit.Must(t, err)
		testkit.Must(t, b.Set(t.Context(), "k", []byte("old")))

		other := &kv.BatchError{Op: "set", Outcomes: []kv.Outcome{kv.OutcomeNotApplied}, Err: errors.Join(kv.ErrConflict, transport.ErrNotSent)}
		ctx, cancel := context.WithCancelCause(t.Context())
		returned := make(chan struct{})
		n1.applies(func(method byte) {
			if method == wire.MethodBatch || method == wire.MethodParts {
				cancel(other)
				<-returned
			}
		})
		err = b.Set(ctx, "k", []byte("new"))
		close(returned)
		batch, _ := errors.AsType[*kv.BatchError](err)
		if value, _ := w.value("k"); string(value) != "new" || batch == nil || batch.Outcomes[0] != kv.OutcomeUnknown || errors.Is(err, kv.ErrConflict) || !errors.Is(err, other) {
			t.Errorf("through %v: the key has %q, and the write returned %v; want an unknown outcome that names the cause", through, value, err)
		}
	}
}
