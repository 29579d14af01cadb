package transport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
)

// A node is killed and restarted at another address, while Resolve still returns the old one.
func TestNodeThatReturnsElsewhereIsFoundWhereItCallsFrom(t *testing.T) {
	t.Parallel()
	quickly(t, idleWait-500*time.Millisecond, nodeReturnsElsewhere) // without the old connection's time-out
}

func nodeReturnsElsewhere(t *testing.T) time.Duration {
	w := newCluster(t, "a")
	n1 := w.openAs("n1", func(*Config) {})
	before := n1.Addr().String()
	n2 := w.node("n2")
	_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	crash(t, n1)

	n1 = w.node("n1", func(c *Config) { c.Listen = "127.0.0.2:0" })
	w.setAddr("n1", before)
	began := time.Now()
	_, err = n1.Call(testContext(t), "n2", anyMethod, nil)
	testkit.Must(t, err)
	for { // data sent on the old connection is lost until the connection is given up
		ctx, cancel := context.WithTimeout(testContext(t), 100*time.Millisecond)
		_, err := n2.Call(ctx, "n1", anyMethod, nil)
		cancel()
		if err == nil {
			break
		}
	}
	took := time.Since(began)

	// The connection stays when Resolve returns its address.
	l, err := n2.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	conn := l.up()
	w.setAddr("n1", n1.Addr().String())
	if l, err = n2.linkTo(forRequests, "n1"); err != nil || l.up() != conn || conn == nil {
		t.Errorf("got %v, %v, want the same connection", l, err)
	}
	return took
}

// A node hangs, so that an attempt to reach it lasts long, and is then started at another address.
func TestLongAttemptEndsWhenTheNodeCallsFromElsewhere(t *testing.T) {
	t.Parallel()
	quickly(t, maxDialWait/2, func(t *testing.T) time.Duration {
		w := newCluster(t, "a")
		n1, n2 := w.node("n1"), w.node("n2")
		w.setAddr("n1", silence(t, "").String())
		call := func() error {
			ctx, cancel := context.WithTimeout(testContext(t), 100*time.Millisecond)
			defer cancel()
			_, err := n2.Call(ctx, "n1", anyMethod, nil)
			return err
		}
		if call() == nil {
			t.Fatal("a silent address answers")
		}
		began := time.Now()
		_, err := n1.Call(testContext(t), "n2", anyMethod, nil)
		testkit.Must(t, err)
		for call() != nil {
		}
		return time.Since(began)
	})
}

func TestNodeIsFoundAtOneOfItsAddresses(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1, n3 := w.node("n1"), w.node("n3")
	unused, err := freeport.Addrs(2)
	testkit.Must(t, err)
	w.setAddr("n1", unused[0])
	client := 0
	quickly(t, dialWait, func(t *testing.T) time.Duration { // at the first attempt
		client++
		c := w.client(fmt.Sprint("c", client), func(c *Config) {
			c.OtherAddrs = func(string) []string { return []string{unused[1], n3.Addr().String(), n1.Addr().String()} }
		})
		began := time.Now()
		_, err := c.Call(testContext(t), "n1", anyMethod, nil)
		testkit.Must(t, err)
		return time.Since(began)
	})
	if n := n3.Stats().Served; n > 0 {
		t.Errorf("n3 has served %d calls for n1", n)
	}
}

// A node whose address nobody has reported is reached where it has called from.
func TestUnknownCallerIsReached(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.node("n1", func(c *Config) { c.Resolve = func(string) (string, bool) { return "", false } })
	_, err := w.node("n2").Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	_, err = n1.Call(testContext(t), "n2", anyMethod, nil)
	testkit.Must(t, err)
}

// If a node calls from another address than the one at which it is reached, as with two networks,
// its connections are kept.
func TestConnectionThatLivesIsKept(t *testing.T) {
	t.Parallel()
	w := newSteadyCluster(t, "a")
	w.node("n1")
	n2 := w.node("n2")
	_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	l, err := n2.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	conn := l.up()
	probe(conn)
	if l.up() != conn {
		t.Error("the connection was given up")
	}
}

// probe makes a connection prove that its peer lives. On TCP that takes a handshake, which may be
// slow; on QUIC it always takes the whole time.
func probe(conn *dialledConn) {
	within := testWait
	if conn.session.carrier() == CarrierQUIC {
		within = proofWait
	}
	conn.prove(within, "test")
}

func TestAddressesThatAreGoneAreForgotten(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.node("n1")
	c := w.client("c1")
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	unused, err := freeport.Addrs(100)
	testkit.Must(t, err)
	for _, addr := range unused {
		if _, _, err := c.CallAddr(ended, addr, anyMethod, nil); !errors.Is(err, ErrNotSent) {
			t.Fatal(err)
		}
	}
	links := func() (all []*link) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return slices.Collect(maps.Values(c.links))
	}
	testkit.Await(t, "nobody dials", func() bool {
		for _, l := range links() {
			l.mu.Lock()
			dialing := l.dialing
			l.used = time.Now().Add(-linkKept) // as if it was then
			l.mu.Unlock()
			if dialing {
				return false
			}
		}
		return true
	})
	_, _, err = c.CallAddr(testContext(t), n1.Addr().String(), anyMethod, nil)
	testkit.Must(t, err)
	if n := len(links()); n != 1 {
		t.Errorf("%d addresses are kept, want 1", n)
	}
}
