package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/jepsen/sim/dns"
	"github.com/manykv/manykv/kv"
)

// nameServer answers all queries of this process; see TestMain. Each test uses names of its own.
var nameServer *dns.Server

// everywhere returns a UDP port that is free on the first n addresses of 127.0.0.0/8.
func everywhere(t *testing.T, n int) int {
	t.Helper()
	for {
		port, err := freeport.Row(1)
		testkit.Must(t, err)
		if !slices.ContainsFunc(hosts(n), func(host string) bool {
			c, err := net.ListenPacket("udp4", fmt.Sprintf("%s:%d", host, port))
			return err != nil || c.Close() != nil
		}) {
			return port
		}
	}
}

// hosts are the first n addresses of 127.0.0.0/8.
func hosts(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("127.0.0.%d", i+1))
	}
	return all
}

// As in Kubernetes and Swarm, every node has the same port at its own address, and one name
// resolves to all of them. Name servers still return an answer from when only the first node had
// started.
func TestOneNameForAllNodesFoundsACluster(t *testing.T) {
	t.Parallel()
	port := everywhere(t, 4)
	c := newCluster(t, 3, func(i int, cfg *Config) {
		cfg.Listen = fmt.Sprintf("%s:%d", hosts(3)[i], port)
		cfg.Join = []string{fmt.Sprintf("manykv.example:%d", port)}
	})
	nameServer.Set("manykv.example", hosts(1)...)
	c.startAll()
	b := bucket(t, c.Client(c.ClientConfig()), "files")
	pairs := somePairs(100, "one name")
	testkit.Must(t, b.SetMany(t.Context(), pairs))
	for i := range c.Nodes {
		expect(t, c.Configs[i].Name, c.through(i, "files"), pairs)
	}
	// A name that resolves to all nodes cannot be used as the address of one.
	nameServer.Set("manykv.example", hosts(3)...)
	testkit.Eventually(t, func() string { // a node that answers late is not counted
		_, err := c.Nodes[0].member.JoinableNode(t.Context(), c.Configs[0].Join[0])
		if got := fmt.Sprint(err); !strings.Contains(got, "resolves to 3 nodes") || !strings.Contains(got, "give the address of one") {
			return "a name for all nodes: got " + got
		}
		return ""
	})

	// Clients skip an address that does not respond, such as that of a deleted pod.
	silent, err := net.Listen("tcp4", fmt.Sprintf("%s:%d", hosts(4)[3], port))
	testkit.Must(t, err)
	nameServer.Set("service.example", append(hosts(4)[3:], hosts(3)...)...)
	const opens = 10
	prompt := 0
	for range opens {
		began := time.Now()
		c.Client(c.ClientConfigAt(fmt.Sprintf("service.example:%d", port)))
		if time.Since(began) < time.Second { // an unresponsive address costs a second
			prompt++
		}
	}
	if prompt == 0 { // a busy machine may delay some reads
		t.Errorf("none of %d clients opened within a second", opens)
	}
	testkit.Must(t, silent.Close())

	// A pod that lost its volume returns with a new address. Name servers still return its old one,
	// which another pod has now.
	nameServer.Set("n3.manykv.example", hosts(1)...)
	replace := func(ctx context.Context, n *Node) error {
		return n.replaceNode(ctx, "n3", fmt.Sprintf("n3.manykv.example:%d", port))
	}
	c.Stop(2)
	c.wipe(2)
	c.command(func(ctx context.Context, n *Node) error {
		err := replace(ctx, n)
		if askAgain(err) {
			return err
		}
		wantText(t, fmt.Sprint(err), "no node answers at")
		return nil
	})
	c.Configs[2].Listen = fmt.Sprintf("%s:%d", hosts(4)[3], port)
	c.Start(2)
	waits(t, c.Nodes[2], "refused", "manykv node replace n3")
	c.command(replace)
	c.placed("n1", "n2", "n3")
}

// When all nodes return after a pause, name servers may claim for a while that there are none. All
// nodes have new addresses, which Discover returns.
func TestNodesAreDiscoveredThatNameServersDoNotKnow(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	port := everywhere(t, 6)
	var now []string // all addresses
	c := newCluster(t, 3, func(_ int, cfg *Config) {
		cfg.Join = []string{fmt.Sprintf("unknown.example:%d", port)}
		cfg.Discover = func(context.Context) ([]string, error) { return now, nil }
	})
	for _, hosts := range [][]string{hosts(3), hosts(6)[3:]} {
		now = nil
		for i, host := range hosts {
			c.Configs[i].Listen = fmt.Sprintf("%s:%d", host, port)
			now = append(now, c.Configs[i].Listen)
		}
		c.startAll()
		for i := range c.Nodes {
			c.ready(i)
		}
		c.StopAll()
	}
}

func TestANodeWaitsForItsOwnName(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(_ int, cfg *Config) {
		_, port, err := net.SplitHostPort(cfg.Listen)
		testkit.Must(t, err)
		cfg.Advertise, cfg.Join = "n1.example:"+port, nil
		nameServer.Set("n1.example") // no such host
	})
	c.Start(0)
	waits(t, c.Nodes[0], c.Configs[0].Advertise, "does not resolve yet: no such host")
	c.awaitLogged(0, "waiting for this node's own name", "no such host")
	if err := c.Nodes[0].Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "no such host") {
		t.Errorf("ready: got %v, want why not", err)
	}
	nameServer.Set("n1.example", "127.0.0.1")
	bucket(t, c.Client(c.ClientConfig()), "files")
}

// A name server still has the old address of a new pod. The refusal is one after which `node add` tries again.
func TestANodeIsAddedOnceItsNameLeadsToIt(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	i := c.join("n2")
	c.Stop(i)
	addr := c.Configs[i].Listen
	_, port, err := net.SplitHostPort(addr)
	testkit.Must(t, err)
	c.Configs[i].Advertise = "late.example:" + port
	nameServer.Set("late.example", "127.0.0.9")
	c.Start(i)
	waits(t, c.Nodes[i], "cannot reach node n2 at its advertised address", "setting advertise")
	err = c.Nodes[0].addNode(t.Context(), addr)
	if !errors.Is(err, kv.ErrNoNode) || !strings.Contains(err.Error(), "setting advertise") {
		t.Fatalf("got %v, want a kv.ErrNoNode that names the setting", err)
	}
	nameServer.Set("late.example", "127.0.0.1")
	c.command(func(ctx context.Context, n *Node) error { return n.addNode(ctx, addr) })
	c.ready(i)
}

// TestGossipFollowsAName changes the address of a node's name while the node runs.
func TestGossipFollowsAName(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, nil)
	before, err := net.ResolveUDPAddr("udp", c.Configs[1].Listen)
	testkit.Must(t, err)
	c.Configs[1].Advertise = fmt.Sprintf("n2.example:%d", before.Port)
	before.IP = net.IPv4(127, 0, 0, 9) // nobody listens there any more
	nameServer.Set("n2.example", before.IP.String())
	c.Start(1)
	if own := c.Nodes[1].gossip.Addrs("n2"); !slices.Contains(own, before.String()) {
		t.Fatalf("n2 is at %s, want %s", own, before)
	}
	nameServer.Set("n2.example", "127.0.0.1")
	c.Start(0)
	bucket(t, c.Client(c.ClientConfig()), "files")
	testkit.Eventually(t, func() string {
		if _, err := c.Nodes[0].gossip.List().Ping("n2", before); err != nil {
			return err.Error()
		}
		return ""
	})
}

// Nodes that listen on all IPv4 and IPv6 addresses are reachable by both.
func TestNodesAtIPv4AndIPv6Addresses(t *testing.T) {
	t.Parallel()
	if c, err := net.ListenPacket("udp6", "[::1]:0"); err != nil {
		t.Skipf("no IPv6 here: %v", err)
	} else {
		testkit.Must(t, c.Close())
	}
	c := newCluster(t, 3, nil)
	for i, host := range []string{"127.0.0.1", "[::1]", "[::1]"} {
		_, port, err := net.SplitHostPort(c.Configs[i].Listen)
		testkit.Must(t, err)
		c.Configs[i].Listen, c.Configs[i].Advertise = ":"+port, host+":"+port
		c.Configs[0].Join[i] = c.Configs[i].Advertise // which all share
	}
	c.startAll()
	for i := range c.Nodes {
		c.ready(i)
		c.seesAll(i)
	}
}

func TestARestartedNodeThatFindsTooFewSaysWhereItLooked(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.ready(0)
		c.StopAll()
		c.Start(0)
		c.awaitLogged(0, "too few nodes of the cluster found", "found=1 of=3", c.Configs[1].Listen+": no answer")
	})
}

func TestSettingsOfTheFoundingAreIgnoredLaterWithAWarning(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) {
			cfg.Join = nil
			cfg.Shards = 2
			cfg.Replicas = 1
		})
		c.Start(0)
		bucket(t, c.Client(c.ClientConfig()), "files")
		c.Stop(0)
		c.Start(0)
		c.ready(0)
		if warnings := c.Logs[0].Lines("setting ignored"); len(warnings) > 0 {
			t.Errorf("got %q with unchanged settings", warnings)
		}
		c.Stop(0)
		c.Configs[0].Shards, c.Configs[0].Replicas = 4, 3
		c.Start(0)
		c.awaitLogged(0, "setting=shards configured=4 cluster=2", "setting=replicas configured=3 cluster=1")
	})
}
