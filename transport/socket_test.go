package transport

import (
	"errors"
	"net"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// TestAFailedSocketIsOpenedAgain tests a node, whose address others know, and a client.
func TestAFailedSocketIsOpenedAgain(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	lines := new(logLines)
	key := fill(gossipKeyBytes)
	n1 := w.node("n1", func(c *Config) { c.Logger, c.GossipKey = lines.logger(), key })
	n2 := w.node("n2", func(c *Config) { c.GossipKey = key })
	c := w.client("c1")
	for _, failing := range []*Transport{n1, c, n1} {
		old, failed := failing.Addr(), failing.socket.Load()
		testkit.Must(t, failed.udp.Close())
		testkit.Await(t, "the socket is opened again", func() bool { return failing.socket.Load() != failed })
		testkit.Await(t, "the client calls n1", func() bool {
			_, err := c.Call(testContext(t), "n1", anyMethod, nil)
			return err == nil
		})
		testkit.Await(t, "n2 calls n1", func() bool {
			_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
			return err == nil
		})
		if failing == n1 && failing.Addr().String() != old.String() {
			t.Errorf("the node is at %s, want %s", failing.Addr(), old)
		}
	}
	testkit.Must(t, n2.WritePacket([]byte("hello"), n1.Addr().String()))
	if p := receive(t, "a gossip packet", n1.Packets()); string(p.Data) != "hello" {
		t.Errorf("got %q, want hello", p.Data)
	}
	lines.await(t, "the UDP socket has failed", "use of closed network connection")
}

func TestASocketThatCannotBeOpenedAgainIsFatal(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	heard := make(chan error, 1)
	n1 := w.node("n1", func(c *Config) { c.Fatal = func(err error) { heard <- err } })
	addr := n1.Addr()
	var other *net.UDPConn
	testkit.Await(t, "somebody else is faster and has the port", func() (ok bool) {
		_ = n1.socket.Load().udp.Close() // it may be closed already
		var err error
		other, err = net.ListenUDP("udp", addr)
		return err == nil
	})
	err := receive(t, "Fatal hears", heard)
	if !containsAll(err.Error(), []string{"use of closed network connection", "address already in use"}) || !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %v", err)
	}
	failed := n1.socket.Load()
	testkit.Must(t, other.Close())
	testkit.Await(t, "the port is taken again", func() bool { return n1.socket.Load() != failed })
	_, err = w.client("c1").Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
}
