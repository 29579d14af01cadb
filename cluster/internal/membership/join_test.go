package membership_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/membership"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/sharding"
)

// TestJoin: an empty node meets a cluster. It becomes a member when the map contains it, and asks
// for that if it is allowed to.
func TestJoin(t *testing.T) {
	withMembers(t, 3, func(t *testing.T, nodes []*node) {
		n1, lost := nodes[0], nodes[2]
		added := n1.another()
		lost.Kill()
		lost.Disk.Wipe()
		ignore(wire.MethodNodes, wire.NodeAnswer{}.Append(nil), nodes...)
		for _, c := range []struct {
			n    *node
			want string            // what is missing
			asks *wire.NodeRequest // set if it may ask
		}{
			{added, "does not know node n4; `manykv node add " + added.Addr + "` lets it join", nil},
			{added, "is adding node n4", &wire.NodeRequest{Op: wire.NodeAdd, Addr: added.Addr}},
			{lost, "must not come back under the old name", nil},
			{lost, "accepts this data directory for node n3", &wire.NodeRequest{Op: wire.NodeReplace, Node: "n3", Addr: lost.Addr}},
		} {
			added.Config.AutoJoin, lost.Config.AutoReplace = c.asks != nil, c.asks != nil
			c.n.Start()
			if !c.n.wantOutside(c.want).Waiting {
				t.Errorf("%q: it does not wait for the cluster", c.want)
			}
			c.n.Kill()
			asked := takeRequests(wire.MethodNodes, nodes...)
			if (len(asked) > 0) != (c.asks != nil) || c.asks != nil && !bytes.Equal(asked[0], c.asks.Append(nil)) {
				t.Errorf("%q: it asked for %x, want %+v", c.want, asked, c.asks)
			}
		}
		for _, n := range nodes {
			n.answers.Clear()
		}
		added.Config.AutoJoin = false
		added.Start()
		testkit.Must(t, n1.c.Admin.AddNode(t.Context(), added.Addr))
		f, peers := added.awaitFounded(), added.cfg.Peers
		if why := peers.Self().WhyExcluded(peers.Map()); f.Cluster != n1.awaitFounded().Cluster || why != "" {
			t.Errorf("it is a member of %v: %s", f, why)
		}
	})
}

func allStay(string) bool { return true }

// awaitRemoved waits until the map no longer has the node.
func (n *node) awaitRemoved() {
	n.c.Await(n.Name+" is removed", nodesim.Patience, func() error {
		if known, ok := n.c.Map().Node(n.ID()); ok {
			return fmt.Errorf("the map has %+v", known)
		}
		return nil
	})
}

// TestTooFewWouldStay: a node that was not allowed to leave may ask to join again.
func TestTooFewWouldStay(t *testing.T) {
	withMembers(t, 3, func(t *testing.T, nodes []*node) {
		n3 := nodes[2].member
		if err := n3.Leave(t.Context(), allStay); !errors.Is(err, membership.ErrTooFew) {
			t.Fatalf("got %v, want %v", err, membership.ErrTooFew)
		}
		nobody := new(sharding.Map) // without nodes to ask
		if err := membership.RequestNodeChange(n3, t.Context(), nobody, wire.NodeRequest{}); !errors.Is(err, peer.ErrNoLeader) {
			t.Errorf("got %v, want it to ask: %v", err, peer.ErrNoLeader)
		}
	})
}

// TestLeave: a node stays until the others have its replicas.
func TestLeave(t *testing.T) {
	testkit.Slow(t)
	withFounders(t, 4, func(t *testing.T, nodes []*node) {
		n3 := nodes[2]
		var undropped atomic.Int64 // in addition to its real replicas
		undropped.Store(1)
		n3.change = func(cfg *membership.Config) {
			cfg.Held = moreReplicas{cfg.Held.Len, &undropped}
		}
		start(nodes...)
		n3.c.Connect()
		n3.c.AwaitHealthy()
		left := make(chan error)
		go func() { left <- n3.Running().Leave(t.Context(), allStay) }()
		n3.awaitRemoved()
		select {
		case err := <-left:
			t.Fatalf("it left with a replica: %v", err)
		case <-time.After(time.Minute):
		}
		undropped.Store(0)
		testkit.Must(t, <-left)
	})
}

// TestRejoinsOnce: a node that was removed while it was down is added again. If an operator removes it at once,
// it never finds itself in the map, and must stay out.
func TestRejoinsOnce(t *testing.T) {
	testkit.Slow(t)
	withMembers(t, 4, func(t *testing.T, nodes []*node) {
		n4 := nodes[3]
		n4.Stop()
		testkit.Must(t, n4.c.Admin.RemoveNode(t.Context(), n4.Name))
		n4.awaitRemoved()
		takeRequests(wire.MethodNodes, nodes...)
		ignore(wire.MethodNodes, wire.NodeAnswer{}.Append(nil), nodes...)
		n4.Config.AutoJoin = true
		n4.Start()
		time.Sleep(time.Minute)
		if asked := len(takeRequests(wire.MethodNodes, nodes...)); asked != 1 {
			t.Errorf("it asked %d times to be added, want once", asked)
		}
	})
}

// TestReports: a node reports its address until the meta group has it, then its zone once for each map.
func TestReports(t *testing.T) {
	testkit.Slow(t)
	withMembers(t, 4, func(t *testing.T, nodes []*node) {
		c := nodes[0].c
		old := nodes[slices.IndexFunc(nodes, func(n *node) bool { return !c.Map().Meta.Holds(n.ID()) })]
		leader := nodes[slices.Index(c.Nodes(), c.Leader(sharding.Meta))]
		old.Stop()
		takeRequests(peer.MethodNodeZone, nodes...)
		ignore(peer.MethodNodeAddr, nil, nodes...)
		ignore(peer.MethodNodeZone, peer.Reply{}.Append(nil), nodes...)
		moved := old.clone()
		moved.Config.Zone = "eu"
		moved.Start()
		time.Sleep(time.Minute)
		got := takeRequests(peer.MethodNodeAddr, leader)
		if len(got) < 100 || len(slices.CompactFunc(slices.Clone(got), bytes.Equal)) > 1 {
			t.Errorf("the leader has %d reports: %x", len(got), got)
		}
		if early := takeRequests(peer.MethodNodeZone, nodes...); len(early) > 0 {
			t.Errorf("got the zones %x before the address", early)
		}
		for _, n := range nodes {
			n.answers.Delete(peer.MethodNodeAddr)
		}
		time.Sleep(2 * peer.RefreshEvery)
		takeRequests(peer.MethodNodeAddr, nodes...)
		time.Sleep(time.Minute)
		zone := fmt.Sprintf("01%016x026575", moved.cfg.Peers.Self().Storage)
		zones, addrs := fmt.Sprintf("%x", takeRequests(peer.MethodNodeZone, nodes...)), takeRequests(peer.MethodNodeAddr, nodes...)
		if strings.Count(zones, zone) != 1 || len(addrs) > 0 {
			t.Errorf("got the zones %s and the addresses %x, want %s once and no address", zones, addrs, zone)
		}
	})
}

type moreReplicas struct {
	held  func() int
	extra *atomic.Int64
}

func (r moreReplicas) Len() int { return r.held() + int(r.extra.Load()) }
