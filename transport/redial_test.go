package transport

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"
)

// delayed forwards TCP connections to an address, and the first bytes of each only after a delay, as a process does that rarely
// gets to run.
func delayed(t *testing.T, to net.Addr, delay time.Duration) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var all sync.WaitGroup
	all.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				defer in.Close()
				time.Sleep(delay)
				out, err := net.Dial("tcp", to.String())
				if err != nil {
					return
				}
				defer out.Close()
				all.Go(func() {
					_, _ = io.Copy(out, in)
					_ = out.Close()
				})
				_, _ = io.Copy(in, out)
			})
		}
	})
	t.Cleanup(func() {
		must(t, l.Close())
		all.Wait()
	})
	return l.Addr().String()
}

// A peer on a busy machine needs more time for a connection than one attempt has.
func TestSlowPeerIsReached(t *testing.T) {
	w := newTown(t, "a")
	n1 := w.node("n1")
	w.setAddr("n1", delayed(t, n1.Addr(), dialWait*3/5)) // for the first connection, then for the others
	c := w.client("c1", func(c *Config) { c.Carrier = CarrierTCP })
	_, err := c.Call(testContext(t), "n1", 1, nil)
	must(t, err)
	if n := c.Stats().Dials; n < 2 {
		t.Error("the first attempt had enough time")
	}
}

// A process that oversleeps its deadlines keeps its connections, and gives new ones more time.
func TestAnOverloadedProcessDoesNotBlameItsPeers(t *testing.T) {
	w := newTown(t, "a")
	w.node("n1")
	c := w.client("c1", func(c *Config) { c.Carrier = CarrierTCP })
	l, err := c.linkTo(forCalls, "n1")
	must(t, err)
	overslept, cancel := context.WithDeadline(t.Context(), time.Now().Add(-2*ownLag))
	defer cancel()

	first := l.attemptTimeout(func() {})
	if _, err := c.dial(overslept, l, 0, first); err == nil {
		t.Fatal("an attempt without time has succeeded")
	}
	if next := l.attemptTimeout(func() {}); next != 2*first {
		t.Errorf("after an attempt of %v, the next has %v, want twice as long", first, next)
	}

	conn, err := l.get(testContext(t))
	must(t, err)
	s := conn.session.(*tcpSession)
	failed, fail := context.WithCancel(t.Context())
	fail()
	eventually(t, "a peer that fails the probe is silent", func() bool { return s.staysSilent(failed, s.heard.Load()) })
	if s.staysSilent(overslept, s.heard.Load()) {
		t.Error("the peer is silent, although this process overslept")
	}
	if s.staysSilent(failed, s.heard.Load()-1) {
		t.Error("the peer is silent, although something arrived meanwhile")
	}
}

// lateStream delivers a welcome just as the attempt ends.
type lateStream struct {
	stream
	endAttempt func()
}

func (s lateStream) Read(b []byte) (int, error) {
	s.endAttempt()
	welcome := streamCall.hello()
	return copy(b, welcome[:]), nil
}

func (lateStream) SetReadDeadline(time.Time) error { return nil }

// The end of an attempt makes the stream's reads fail, so calls must not be sent on it.
func TestWelcomeAtTheEndOfAnAttemptIsTooLate(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	if err := awaitWelcome(ctx, lateStream{endAttempt: cancel}, streamCall); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}

// onLine is a log that calls a function for each line.
type onLine func()

func (f onLine) Write(b []byte) (int, error) {
	f()
	return len(b), nil
}

// If an attempt ends before it has tried a renewed certificate, callers wait for the next attempt.
func TestRefusalBeforeARenewalIsNotFinal(t *testing.T) {
	ca, other := newCA(t, "one"), newCA(t, "two")
	node, user := newOffice(t, RoleNode, "n1"), newOffice(t, RoleClient, "c1")
	node.put(node.issue(ca, year/2), ca)
	user.put(user.issue(other, year/2), ca, other)
	ctx, endAttempt := context.WithCancel(t.Context())
	defer endAttempt()
	w := newTown(t, "a")
	w.node("n1", node.use)
	c := w.client("c1", user.use, func(c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(onLine(endAttempt), nil)) // it logs only the renewal
	})
	user.put(user.issue(ca, year/2), ca, other)
	l, err := c.linkTo(forCalls, "n1")
	must(t, err)
	for tries := 0; ctx.Err() == nil && tries < 10; tries++ { // a refusal may be lost with its connection
		_, err = c.dial(ctx, l, 0, testWait)
	}
	if !errors.Is(err, context.Canceled) || errors.Is(err, ErrIdentity) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}
