package transport

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
)

// silence listens at an address, or a free one if addr is "", without ever answering there, like
// the network for the old address of a pod.
func silence(t *testing.T, addr string) net.Addr {
	t.Helper()
	if addr == "" {
		free, err := freeport.Addrs(1)
		testkit.Must(t, err)
		addr = free[0]
	}
	udp, err := net.ListenPacket("udp", addr)
	testkit.Must(t, err)
	tcp, err := net.Listen("tcp", udp.LocalAddr().String())
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, errors.Join(udp.Close(), tcp.Close())) })
	return udp.LocalAddr()
}

// Only the first call waits for an unresponsive address, and none waits for a node that was
// connected before: its caller asks another node meanwhile. A new address is used at once.
func TestASilentAddressDelaysOneCall(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.openAs("n1", func(*Config) {})
	w.setAddr("n2", silence(t, "").String())
	waits := map[string]time.Duration{"n1": time.Minute, "n2": 2 * dialWait}
	for node, wait := range waits {
		c := w.client("c-"+node, func(c *Config) { c.ConnectWait = wait })
		if node == "n1" {
			connect(t, c, "n1")
			testkit.Must(t, n1.Close())
			silence(t, n1.Addr().String())
		}
		began := time.Now()
		for range 100 {
			if _, err := c.Call(t.Context(), node, anyMethod, nil); !errors.Is(err, ErrNotSent) {
				t.Fatalf("a call to %s: got %v, want ErrNotSent", node, err)
			}
		}
		if took := time.Since(began); took > testWait {
			t.Errorf("100 calls to %s took %v", node, took)
		}
		w.node(node)
		testkit.Await(t, "the node is reached at its new address", func() bool {
			_, err := c.Call(testContext(t), node, anyMethod, nil)
			return err == nil
		})
	}
}

// Peers that had a connection to a process notice at once when it ends. A living process is not
// considered gone because a connection ended.
func TestProcessThatHasEnded(t *testing.T) {
	t.Parallel()
	if *carrier == string(CarrierQUIC) {
		t.Skip("nobody refuses a datagram")
	}
	w := newSteadyCluster(t, "a")
	n1 := w.node("n1")
	lost := make(chan string, 1)
	n2 := w.node("n2", func(c *Config) {
		c.ConnectWait = time.Minute
		c.Lost = func(node string) { lost <- node }
	})
	connect(t, n2, "n1")
	if n2.Gone(t.Context(), "n1") {
		t.Error("n1 is taken for gone")
	}
	testkit.Must(t, n1.Close())
	if node := <-lost; node != "n1" {
		t.Errorf("the connection with %s ended, want n1", node)
	}
	testkit.Await(t, "n1 is known to have ended", func() bool { return n2.Gone(t.Context(), "n1") }) // each try has only exitWait
	began := time.Now()
	if _, err := n2.Call(testContext(t), "n1", anyMethod, nil); !errors.Is(err, ErrNotSent) || time.Since(began) > time.Minute/2 {
		t.Errorf("a call to n1 ended after %v with %v, want %v at once", time.Since(began), err, ErrNotSent)
	}
}

// A peer that was lost long ago may be back: the next call waits for its connection.
func TestAPeerIsNotAbsentForEver(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	w.node("n1")
	c := w.client("c1", func(c *Config) { c.ConnectWait = testWait })
	connect(t, c, "n1")
	l, err := c.linkTo(forRequests, "n1")
	testkit.Must(t, err)
	l.up().end(codeClosed, "test")
	testkit.Await(t, "the connection is lost, and nobody dials", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		lost := l.conn == nil && !l.absent.IsZero() && !l.dialing
		if lost {
			l.absent = l.absent.Add(-2 * absentFor)
		}
		return lost
	})
	failures := c.Stats().DialFailures
	if _, err := c.Call(testContext(t), "n1", anyMethod, nil); err != nil && c.Stats().DialFailures == failures {
		t.Errorf("got %v before an attempt had failed", err)
	}
}
