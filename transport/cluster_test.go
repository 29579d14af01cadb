package transport

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
)

func inCluster(id uint64) func(*Config) { return func(cfg *Config) { cfg.Cluster = id } }

// awaitOtherCluster repeats a call until it names the reason. It must never succeed.
func awaitOtherCluster(t *testing.T, from *Transport, to string) {
	t.Helper()
	testkit.Await(t, "the call is refused", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := from.Call(ctx, to, anyMethod, nil)
		if err == nil {
			t.Fatal("a node of another cluster has answered")
		}
		return errors.Is(err, ErrOtherCluster) && errors.Is(err, ErrNotSent)
	})
}

func TestNothingReachesAnotherCluster(t *testing.T) {
	w := newCluster(t, "a")
	strangers := make(chan uint64, 1)
	n1 := w.node("n1", inCluster(1), func(cfg *Config) {
		cfg.Receive = func(certs.Identity, []byte) { t.Error("a message of another cluster has arrived") }
		cfg.Bulk = func(certs.Identity, net.Conn) { t.Error("a bulk stream of another cluster has arrived") }
		cfg.Stranger = func(_, _ string, cluster uint64) {
			select {
			case strangers <- cluster:
			default:
			}
		}
	})
	n2 := w.node("n2", inCluster(2))
	awaitOtherCluster(t, w.client("c1", inCluster(2)), "n1")
	awaitOtherCluster(t, n2, "n1")
	if got := receive(t, "the report of n2's call", strangers); got != 2 {
		t.Errorf("the stranger is in cluster %d, want 2", got)
	}
	for range 2 { // the first message only starts the dial
		for queue := range queueCount {
			if n2.Send("n1", queue, []byte("vote")) == nil {
				t.Errorf("queue %d is connected to another cluster", queue)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), closeWait)
		if _, err := n2.DialBulk(ctx, "n1"); err == nil {
			t.Error("a bulk stream leads to another cluster")
		}
		cancel()
	}
	if _, _, err := n2.CallAddr(testContext(t), n1.Addr().String(), anyMethod, nil); err != nil {
		t.Errorf("a node cannot ask who is at an address: %v", err)
	}
}

func TestAConnectionEndsWhenItsSidesJoinDifferentClusters(t *testing.T) {
	for name, before := range map[string]struct{ node, client uint64 }{"both": {0, 0}, "the node": {0, 2}, "the client": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t, "a")
			n1, c1 := w.node("n1", inCluster(before.node)), w.client("c1", inCluster(before.client))
			_, err := c1.Call(testContext(t), "n1", anyMethod, nil)
			testkit.Must(t, err)
			n1.SetCluster(1)
			c1.SetCluster(2)
			awaitOtherCluster(t, c1, "n1")
		})
	}
}

func TestAClientKeepsTheConnectionFromWhichItLearnsItsCluster(t *testing.T) {
	w := newSteadyCluster(t, "a")
	w.node("n1", inCluster(1))
	c1 := w.client("c1")
	_, err := c1.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
	c1.SetCluster(1)
	if c1.CarrierTo("n1") == "" {
		t.Error("the client needs a second handshake")
	}
}
