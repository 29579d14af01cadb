package client_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// A node that hangs delays a call until its time-out, not longer.
func TestCallsEndInTime(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		ctx := t.Context()
		cfg.Timeout = 500 * time.Millisecond
		c := w.open(cfg)
		setup, done := context.WithTimeout(ctx, long)
		defer done()
		testkit.Must(t, c.CreateBucket(setup, "files"))
		b, err := c.Bucket(setup, "files")
		testkit.Must(t, err)
		testkit.Must(t, b.Set(setup, "a", nil)) // begins the session
		resume := make(chan struct{})
		defer close(resume)
		n.hangs(func(byte) { <-resume })
		check := func(what string, want error, call func(context.Context) error) {
			t.Helper()
			err = unaided(t, call)
			if !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
		}
		get := func(ctx context.Context) error {
			_, _, err := b.Get(ctx, "a")
			return err
		}
		check("get", kv.ErrUnavailable, get)
		check("set", kv.ErrUnknown, func(ctx context.Context) error { return b.Set(ctx, "a", nil) })
		var batch *kv.BatchError
		if !errors.As(err, &batch) || !slices.Equal(batch.Outcomes, []kv.Outcome{kv.OutcomeUnknown}) {
			t.Errorf("set: %v, want one unknown outcome", err)
		}
		check("create", kv.ErrUnknown, func(ctx context.Context) error { return c.CreateBucket(ctx, "two") })
		check("get in less", context.DeadlineExceeded, func(ctx context.Context) error {
			short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
			defer cancel()
			return get(short)
		})
	})
}

// A node that is shutting down is not busy: calls wait for its successor.
func TestCallsOutlastANodeThatShutsDown(t *testing.T) {
	t.Parallel()
	const refusals = 7 // a call gives up after as many from a busy node
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(t.Context(), "files"))
		b, err := c.Bucket(t.Context(), "files")
		testkit.Must(t, err)
		n.closingFor.Store(refusals)
		if err := b.Set(t.Context(), "a", []byte("1")); err != nil {
			t.Errorf("set: %v", err)
		}
		n.closingFor.Store(refusals)
		if value, _, err := b.Get(t.Context(), "a"); err != nil || string(value) != "1" {
			t.Errorf("get: got %q, %v; want 1", value, err)
		}
	})
}

// Timeout is for calls whose context has no deadline.
func TestTheContextsDeadlineCounts(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, _ *fakeCluster, _ *node, cfg client.Config) {
		cfg.Timeout = time.Nanosecond
		if _, err := client.Open(t.Context(), cfg); !errors.Is(err, kv.ErrUnavailable) {
			t.Errorf("opened in a nanosecond: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), long)
		defer cancel()
		c, err := client.Open(ctx, cfg)
		testkit.Must(t, err)
		defer c.Close()
		testkit.Must(t, c.CreateBucket(ctx, "files"))
		if names, err := c.ListBuckets(t.Context()); !errors.Is(err, kv.ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("listed in a nanosecond: %q, %v", names, err)
		}
	})
}

// After Close nothing is sent, and closing twice is no error.
func TestClose(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, _ *node, cfg client.Config) {
		cfg.Timeout = forever
		c, err := client.Open(t.Context(), cfg)
		testkit.Must(t, err)
		testkit.Must(t, c.CreateBucket(t.Context(), "files"))
		b, err := c.Bucket(t.Context(), "files")
		testkit.Must(t, err)
		testkit.Must(t, c.Close())
		testkit.Must(t, c.Close())
		err = unaided(t, func(ctx context.Context) error { return b.Set(ctx, "a", nil) })
		var batch *kv.BatchError
		if !errors.Is(err, kv.ErrUnavailable) || !errors.As(err, &batch) || batch.Outcomes[0] != kv.OutcomeNotApplied {
			t.Errorf("a set after Close: %v, want it not applied", err)
		}
		if value, found := w.value("a"); found {
			t.Errorf("a is %q", value)
		}
	})
}

// A cancelled call can be told from a cluster that does not answer.
func TestCancelledCalls(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	c := w.open(w.config(n.addr))
	testkit.Must(t, c.CreateBucket(t.Context(), "files"))
	b, err := c.Bucket(t.Context(), "files")
	testkit.Must(t, err)
	testkit.Must(t, b.Set(t.Context(), "a", nil))
	resume := make(chan struct{})
	defer close(resume)
	for _, call := range []struct {
		name string
		do   func(ctx context.Context) error
		also error
		text string
	}{
		{"read", func(ctx context.Context) error {
			_, _, err := b.Get(ctx, "a")
			return err
		}, kv.ErrUnavailable, "unavailable: context canceled (no answer from node n1)"},
		{"write", func(ctx context.Context) error { return b.Set(ctx, "a", nil) }, kv.ErrUnknown, `set "a": outcome unknown: context canceled (no answer from node n1)`},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		n.hangs(func(method byte) {
			if method == wire.MethodParts { // the client also asks for the nodes' health in the background
				cancel()
			}
			<-resume
		})
		if err := call.do(ctx); !errors.Is(err, context.Canceled) || !errors.Is(err, call.also) || err.Error() != call.text {
			t.Errorf("%s: got %v, want %s", call.name, err, call.text)
		}
	}
}
