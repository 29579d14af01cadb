package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/admin"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim/dns"
)

// serveNames makes this process use its own name server. Not for parallel tests: they share the
// resolver.
func serveNames(t *testing.T) *dns.Server {
	t.Helper()
	s, err := dns.Serve()
	testkit.Must(t, err)
	restore := dns.Use(s.Addr())
	t.Cleanup(func() {
		restore()
		testkit.Must(t, s.Close())
	})
	return s
}

// everywhere returns a UDP port that is free on the first n addresses of 127.0.0.0/8.
func everywhere(t *testing.T, n int) int {
	t.Helper()
	for {
		port := freePorts(t, 1)[0]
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

// nodeLog collects what a node logs.
type nodeLog struct {
	mu   sync.Mutex
	text strings.Builder // guarded by mu
}

func (l *nodeLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *nodeLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// says waits until all texts have been logged.
func (l *nodeLog) says(t *testing.T, within time.Duration, texts ...string) {
	t.Helper()
	eventually(t, within, func() string {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, text := range texts {
			if !strings.Contains(l.text.String(), text) {
				return fmt.Sprintf("%q is not in the log:\n%s", text, l.text.String())
			}
		}
		return ""
	})
}

func (l *nodeLog) lacks(t *testing.T, text string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if strings.Contains(l.text.String(), text) {
		t.Errorf("%q is in the log:\n%s", text, l.text.String())
	}
}

// As in Kubernetes and Swarm, every node has the same port at its own address, and one name
// resolves to all of them. Name servers still return an answer from when only the first node had
// started.
func TestOneNameForAllNodesFoundsACluster(t *testing.T) {
	server := serveNames(t)
	port := everywhere(t, 4)
	c := newCluster(t, 3, func(i int, cfg *Config) {
		cfg.Listen = fmt.Sprintf("%s:%d", hosts(3)[i], port)
		cfg.Join = []string{fmt.Sprintf("manykv.example:%d", port)}
	})
	server.Set("manykv.example", hosts(1)...)
	c.startAll()
	b := bucket(t, c.client(c.clientConfig()), "files")
	pairs := somePairs(100, "one name")
	testkit.Must(t, b.SetMany(t.Context(), pairs))
	for i := range c.nodes {
		expect(t, c.cfgs[i].Name, c.through(i, "files"), pairs)
	}
	// A name that resolves to all nodes cannot be used as the address of one.
	server.Set("manykv.example", hosts(3)...)
	eventually(t, 10*time.Second, func() string { // a node that answers late is not counted
		_, err := c.nodes[0].member.JoinableNode(t.Context(), c.cfgs[0].Join[0])
		if got := fmt.Sprint(err); !strings.Contains(got, "resolves to 3 nodes") || !strings.Contains(got, "give the address of one") {
			return "a name for all nodes: got " + got
		}
		return ""
	})

	// Clients skip an address that does not respond, such as that of a deleted pod.
	silent, err := net.Listen("tcp4", fmt.Sprintf("%s:%d", hosts(4)[3], port))
	testkit.Must(t, err)
	server.Set("service.example", append(hosts(4)[3:], hosts(3)...)...)
	const opens = 10
	prompt := 0
	for range opens {
		began := time.Now()
		c.client(c.clientOf(fmt.Sprintf("service.example:%d", port)))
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
	server.Set("n3.manykv.example", hosts(1)...)
	replace := func(ctx context.Context, n *Node) error {
		return n.replaceNode(ctx, "n3", fmt.Sprintf("n3.manykv.example:%d", port))
	}
	c.stop(2)
	c.wipe(2)
	c.command(func(ctx context.Context, n *Node) error {
		err := replace(ctx, n)
		if askAgain(err) {
			return err
		}
		wantText(t, fmt.Sprint(err), admin.NoNodeAt)
		return nil
	})
	c.cfgs[2].Listen = fmt.Sprintf("%s:%d", hosts(4)[3], port)
	c.start(2)
	waits(t, c.nodes[2], "refused", "manykv node replace n3")
	c.command(replace)
	c.placed(60*time.Second, "n1", "n2", "n3")
}

// When all nodes return after a pause, name servers may claim for a while that there are none. All
// nodes have new addresses, which Discover returns.
func TestNodesAreDiscoveredThatNameServersDoNotKnow(t *testing.T) {
	serveNames(t)
	port := everywhere(t, 6)
	var now []string // all addresses
	c := newCluster(t, 3, func(_ int, cfg *Config) {
		cfg.Join = []string{fmt.Sprintf("manykv.example:%d", port)}
		cfg.Discover = func(context.Context) ([]string, error) { return now, nil }
	})
	for _, hosts := range [][]string{hosts(3), hosts(6)[3:]} {
		now = nil
		for i, host := range hosts {
			c.cfgs[i].Listen = fmt.Sprintf("%s:%d", host, port)
			now = append(now, c.cfgs[i].Listen)
		}
		c.startAll()
		for i := range c.nodes {
			c.ready(i)
		}
		c.stopAll()
	}
}

func TestANodeWaitsForItsOwnName(t *testing.T) {
	server := serveNames(t)
	log := new(nodeLog)
	c := newCluster(t, 1, func(_ int, cfg *Config) {
		_, port, err := net.SplitHostPort(cfg.Listen)
		testkit.Must(t, err)
		cfg.Advertise, cfg.Join, cfg.Logger = "n1.example:"+port, nil, log.logger()
	})
	c.start(0)
	waits(t, c.nodes[0], c.cfgs[0].Advertise, "does not resolve yet: no such host")
	log.says(t, time.Second, "waiting for this node's own name", "no such host")
	if err := c.nodes[0].Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "no such host") {
		t.Errorf("ready: got %v, want why not", err)
	}
	server.Set("n1.example", "127.0.0.1")
	bucket(t, c.client(c.clientConfig()), "files")
}

// TestGossipFollowsAName changes the address of a node's name while the node runs.
func TestGossipFollowsAName(t *testing.T) {
	server := serveNames(t)
	c := newCluster(t, 2, nil)
	before, err := net.ResolveUDPAddr("udp", c.cfgs[1].Listen)
	testkit.Must(t, err)
	c.cfgs[1].Advertise = fmt.Sprintf("n2.example:%d", before.Port)
	before.IP = net.IPv4(127, 0, 0, 9) // nobody listens there any more
	server.Set("n2.example", before.IP.String())
	c.start(1)
	if own := c.nodes[1].gossip.Addrs("n2"); !slices.Contains(own, before.String()) {
		t.Fatalf("n2 is at %s, want %s", own, before)
	}
	server.Set("n2.example", "127.0.0.1")
	c.start(0)
	bucket(t, c.client(c.clientConfig()), "files")
	eventually(t, 10*time.Second, func() string {
		if _, err := c.nodes[0].gossip.List().Ping("n2", before); err != nil {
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
		_, port, err := net.SplitHostPort(c.cfgs[i].Listen)
		testkit.Must(t, err)
		c.cfgs[i].Listen, c.cfgs[i].Advertise = ":"+port, host+":"+port
		c.cfgs[0].Join[i] = c.cfgs[i].Advertise // which all share
	}
	c.startAll()
	for i := range c.nodes {
		c.ready(i)
		c.seesAll(i)
	}
}

func TestARestartedNodeThatFindsTooFewSaysWhereItLooked(t *testing.T) {
	t.Parallel()
	log := new(nodeLog)
	c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Logger = log.logger() })
	c.startAll()
	c.ready(0)
	c.stopAll()
	c.start(0)
	log.says(t, 20*time.Second, "too few nodes of the cluster found", "found=1 of=3", c.cfgs[1].Listen+": no answer")
}

func TestSettingsOfTheFoundingAreIgnoredLaterWithAWarning(t *testing.T) {
	t.Parallel()
	log := new(nodeLog)
	c := newCluster(t, 1, func(_ int, cfg *Config) {
		cfg.Join, cfg.Shards, cfg.Replicas, cfg.Logger = nil, 2, 1, log.logger()
	})
	c.start(0)
	bucket(t, c.client(c.clientConfig()), "files")
	c.stop(0)
	c.start(0)
	c.ready(0)
	log.lacks(t, "setting ignored")
	c.stop(0)
	c.cfgs[0].Shards, c.cfgs[0].Replicas = 4, 3
	c.start(0)
	log.says(t, 10*time.Second, "setting=shards configured=4 cluster=2", "setting=replicas configured=3 cluster=1")
}
