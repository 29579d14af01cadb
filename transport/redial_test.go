package transport

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/netfault"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

// A peer on a busy machine needs more than dialWait for a connection. The attempt waits for it.
func TestSlowPeerIsReachedAtTheFirstAttempt(t *testing.T) {
	byTCP(t)
	t.Parallel()
	quickly(t, maxDialWait, func(t *testing.T) time.Duration {
		w := newCluster(t, "a")
		n1 := w.node("n1")
		w.proxy(n1).Set(netfault.Condition{Delay: dialWait * 3 / 10}) // an attempt takes two round trips
		c := w.client("c1", func(c *Config) { c.Carrier = CarrierTCP })
		began := time.Now()
		_, err := c.Call(testContext(t), "n1", anyMethod, nil)
		testkit.Must(t, err)
		if c.Stats().Dials > 1 {
			return testWait
		}
		return time.Since(began)
	})
}

func TestAnAttemptOutlastsDialWaitOnlyIfTheHostResponds(t *testing.T) {
	for reached, want := range []time.Duration{dialWait, maxDialWait} {
		synctest.Test(t, func(t *testing.T) {
			a := &attempt{link: &link{t: new(Transport)}}
			a.reached.Store(int32(reached))
			ctx, cancel := context.WithTimeout(t.Context(), maxDialWait)
			defer cancel()
			began := time.Now()
			a.watch(ctx)
			if took := time.Since(began); took != want {
				t.Errorf("an attempt with %d responding hosts took %v, want %v", reached, took, want)
			}
			if got := errors.Is(a.link.failure, errSlowPeer); got != (reached > 0) {
				t.Errorf("with %d responding hosts, callers are told: %v", reached, a.link.failure)
			}
		})
	}
}

// A process that oversleeps its deadlines keeps its connections, and gives new ones more time.
func TestAnOverloadedProcessDoesNotBlameItsPeers(t *testing.T) {
	byTCP(t)
	t.Parallel()
	w := newCluster(t, "a")
	w.node("n1")
	c := w.client("c1", func(c *Config) { c.Carrier = CarrierTCP })
	l, err := c.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	overslept, cancel := context.WithDeadline(t.Context(), time.Now().Add(-2*ownLag))
	defer cancel()

	if !(&attempt{link: l}).onlySlow(overslept) {
		t.Error("an attempt is given up, although this process overslept")
	}

	conn, err := l.get(testContext(t))
	testkit.Must(t, err)
	s := conn.session.(*tcpSession)
	failed, fail := context.WithCancel(t.Context())
	fail()
	testkit.Await(t, "a peer that fails the probe is silent", func() bool { return s.failsProbe(failed, s.unanswered.Load()) })
	if s.failsProbe(overslept, s.unanswered.Load()) {
		t.Error("the peer is silent, although this process overslept")
	}
	if s.failsProbe(failed, s.unanswered.Load()-1) {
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
	welcome := streamBulk.hello()
	return copy(b, welcome[:]), nil
}

func (lateStream) SetReadDeadline(time.Time) error { return nil }

// The end of an attempt makes the stream's reads fail, so calls must not be sent on it.
func TestWelcomeAtTheEndOfAnAttemptIsTooLate(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	if err := new(dialledConn).awaitWelcome(ctx, lateStream{endAttempt: cancel}, streamBulk); !errors.Is(err, context.Canceled) {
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
	t.Parallel()
	ca, other := newCA(t, "one"), newCA(t, "two")
	node, user := newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleClient, "c1")
	node.Put(node.Issue(ca, year/2), ca)
	user.Put(user.Issue(other, year/2), ca, other)
	ctx, endAttempt := context.WithCancel(t.Context())
	defer endAttempt()
	w := newCluster(t, "a")
	w.node("n1", node.use)
	c := w.client("c1", user.use, func(c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(onLine(endAttempt), nil)) // it logs only the renewal
	})
	user.Put(user.Issue(ca, year/2), ca, other)
	l, err := c.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	for tries := 0; ctx.Err() == nil && tries < 10; tries++ { // a refusal may be lost with its connection
		_, err = (&attempt{link: l}).run(ctx)
	}
	if !errors.Is(err, context.Canceled) || errors.Is(err, ErrIdentity) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}

// If nothing responds, the attempt ends long before maxDialWait, so that the next one can try other addresses.
func TestAnAttemptWithoutAResponseEndsEarly(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	addrs := []string{silence(t, "").String(), silence(t, "").String(), silence(t, "").String()}
	w.setAddr("n1", addrs[0])
	c := w.client("c1", func(c *Config) {
		c.Carrier, c.OtherAddrs = CarrierQUIC, func(string) []string { return addrs } // one route is always under way
	})
	l, err := c.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	quickly(t, maxDialWait/2, func(t *testing.T) time.Duration {
		began := time.Now()
		_, err := (&attempt{link: l}).run(t.Context())
		if err == nil {
			t.Fatal("a silent address answers")
		}
		return time.Since(began)
	})
}

// A rejection by QUIC ends the attempt, although a silent program has accepted its TCP connection.
// The test is serial, because a client does not try QUIC while other handshakes of its process wait for a permit.
func TestARejectionEndsTheOtherRoutesToItsAddress(t *testing.T) {
	onlyAuto(t)
	w := newCluster(t, "a")
	silent, _ := silentPort(t)
	w.node("n1", func(c *Config) { c.Listen = silent.Addr().String() })
	w.setAddr("n2", silent.Addr().String())
	l, err := w.client("c1").linkTo(forRequests, "n2")
	testkit.Must(t, err)
	quickly(t, maxDialWait/2, func(t *testing.T) time.Duration {
		began := time.Now()
		if _, err := (&attempt{link: l}).run(t.Context()); !errors.Is(err, ErrIdentity) {
			return testWait
		}
		return time.Since(began)
	})
}
