package client_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// elapsed runs f and returns how long it took.
func elapsed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// promptly repeats a call until it takes less than the given time. A busy machine delays some of
// the calls, but waiting for a node that does not answer delays all of them.
func promptly(t *testing.T, within time.Duration, call func()) {
	t.Helper()
	const tries = 20
	for range tries {
		if elapsed(call) < within {
			return
		}
	}
	t.Errorf("each of %d calls took %v or more", tries, within)
}

// forever is a time-out that no test outlasts. A call with this time-out can only end for another reason.
const forever = 24 * time.Hour

// unaided makes a call that must end by itself, and fails the test if it hangs. The call's context has no deadline,
// because that would replace the client's time-out.
func unaided(t *testing.T, call func(context.Context) error) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	defer time.AfterFunc(long, cancel).Stop()
	err := call(ctx)
	if ctx.Err() != nil {
		t.Fatalf("the call ended only when it was canceled: %v", err)
	}
	return err
}

// openFails opens a client, which must fail.
func openFails(t *testing.T, cfg client.Config, want error) error {
	t.Helper()
	err := unaided(t, func(ctx context.Context) error {
		_, err := client.Open(ctx, cfg)
		return err
	})
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
	return err
}

func TestOpenWithoutACluster(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	nobody := silence(t)
	cfg := w.config(nobody)
	cfg.Timeout = 300 * time.Millisecond
	if err := openFails(t, cfg, kv.ErrUnavailable); !strings.Contains(err.Error(), nobody) {
		t.Errorf("%v does not say who was asked", err)
	}

	cfg.Addrs = []string{nobody, silence(t)}
	if err := openFails(t, cfg, kv.ErrUnavailable); !strings.Contains(err.Error(), "no node answers at "+strings.Join(cfg.Addrs, ", ")) {
		t.Errorf("%v does not say who was asked", err)
	}

	forming := w.node("n1")
	forming.status = []byte(`{"reason":"no other node is here"}`)
	for _, cfg.Addrs = range [][]string{{forming.addr}, {forming.addr, nobody}, {nobody, forming.addr}} {
		err := openFails(t, cfg, kv.ErrUnavailable)
		for cfg.Timeout < long/4 && !strings.Contains(err.Error(), "node n1") { // on a busy machine the node may not answer in time
			cfg.Timeout *= 2
			err = openFails(t, cfg, kv.ErrUnavailable)
		}
		if !strings.Contains(err.Error(), "node n1 is not a member of a cluster yet: no other node is here") {
			t.Errorf("%v does not say what is missing", err)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := client.Open(ctx, w.config(nobody)); !errors.Is(err, kv.ErrUnavailable) || ctx.Err() == nil {
		t.Errorf("the context's time is up: %v", err)
	}
}

// Open does not retry with a refused certificate.
func TestOpenWithTheWrongCertificate(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	for _, cluster := range []string{"test", "other"} {
		cfg := newFakeCluster(t, cluster).config(n.addr)
		cfg.Timeout = forever
		openFails(t, cfg, kv.ErrAccessDenied)
	}
}

// If one node refuses the certificate and another is silent, Open waits for that one, but not for its whole time-out.
func TestOpenWithTheWrongCertificateAndASilentNode(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	cfg := newFakeCluster(t, "test").config(n.addr, silence(t))
	cfg.Timeout = forever
	openFails(t, cfg, kv.ErrAccessDenied)
}

// A node of another cluster among the addresses does no harm while another node answers.
func TestOpenBesideANodeOfAnotherCluster(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	foreign := newFakeCluster(t, "other").node("n1")
	c := w.open(w.config(foreign.addr, n.addr))
	testkit.Must(t, c.CreateBucket(t.Context(), "files"))

	// Nor if the other node is busy, and answers only the second request.
	var requests atomic.Int32
	second := make(chan struct{})
	n.hangs(func(byte) {
		switch requests.Add(1) {
		case 1:
			<-second
		case 2:
			close(second)
		}
	})
	w.open(w.config(foreign.addr, n.addr))
}

// Open waits for a cluster that is still forming, even if one node never answers.
func TestOpenWaitsForTheCluster(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	asked := make(chan byte)
	n.hangs(func(method byte) { asked <- method })
	done := make(chan error, 1)
	var c *client.Client
	go func() {
		var err error
		c, err = client.Open(t.Context(), w.config(silence(t), n.addr))
		done <- err
	}()
	<-asked
	<-asked // the first answer had no map, so it retries
	w.form(n)
	for {
		select {
		case <-asked:
			continue
		case err := <-done:
			testkit.Must(t, err)
		}
		break
	}
	testkit.Must(t, c.Close())
}

// Open uses the first map it gets and does not wait for a node that hangs.
func TestOpenTakesTheFirstMap(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	hanging, n := w.node("n1"), w.node("n2")
	w.form(hanging, n)
	resume := make(chan struct{})
	defer close(resume)
	hanging.hangs(func(byte) { <-resume })
	promptly(t, time.Second, func() { w.open(w.config(hanging.addr, n.addr)) }) // askTimeout is 2 s
}
