package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/pki"
)

// testCluster is n nodes of one cluster in this process, on loopback.
type testCluster struct {
	t     testing.TB
	dir   string
	cfgs  []Config
	nodes []*Node
}

// freePorts returns n free ports. No other test gets them, even while a node is down.
func freePorts(t testing.TB, n int) (ports []int) {
	t.Helper()
	for range n {
		port, err := freeport.Row(1)
		testkit.Must(t, err)
		ports = append(ports, port)
	}
	return ports
}

// newCluster makes certificates and configurations for n nodes and starts none.
func newCluster(t testing.TB, n int, edit func(i int, cfg *Config)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, dir: t.TempDir(), nodes: make([]*Node, n)}
	certs := filepath.Join(c.dir, "certs")
	testkit.Must(t, pki.NewCA(certs, "test"))
	testkit.Must(t, pki.IssueClient(certs, "client"))
	var join []string
	for _, port := range freePorts(t, n) {
		join = append(join, fmt.Sprintf("127.0.0.1:%d", port))
	}
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		testkit.Must(t, pki.IssueNode(certs, name, nil))
		cfg := Config{
			Name: name, DataDir: filepath.Join(c.dir, name), Listen: join[i],
			CAFile: filepath.Join(certs, "ca.crt"), GossipKeyFile: filepath.Join(certs, "gossip.key"),
			CertFile: filepath.Join(certs, name+".crt"), KeyFile: filepath.Join(certs, name+".key"),
			Join: join, BootstrapExpect: n, Logger: testLogger(t, name),
			AutoSplit: "off", // most tests count on their shards
		}
		if edit != nil {
			edit(i, &cfg)
		}
		c.cfgs = append(c.cfgs, cfg)
	}
	t.Cleanup(c.stopAll)
	return c
}

// testLogger logs to standard error when MANYKV_TEST_LOG is set.
func testLogger(t testing.TB, name string) *slog.Logger {
	if os.Getenv("MANYKV_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", name)
}

func startCluster(t testing.TB, n int) *testCluster {
	t.Helper()
	c := newCluster(t, n, nil)
	c.startAll()
	return c
}

// startAll starts all nodes and waits until each has a map. A majority serves clients before the others know
// that they are members.
func (c *testCluster) startAll() {
	c.t.Helper()
	for i := range c.nodes {
		c.start(i)
	}
	for _, n := range c.nodes {
		eventually(c.t, 20*time.Second, func() string {
			if n.founded() == nil || n.currentMap() == nil {
				return n.Name() + " has no map: " + n.briefStatus().Reason
			}
			return ""
		})
	}
}

func (c *testCluster) start(i int) {
	c.t.Helper()
	node, err := Open(c.cfgs[i])
	if err != nil {
		c.t.Fatal(err)
	}
	c.nodes[i] = node
}

func (c *testCluster) stop(i int) {
	c.t.Helper()
	if c.nodes[i] == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := c.nodes[i].Close(ctx); err != nil {
		c.t.Errorf("close n%d: %v", i+1, err)
	}
	c.nodes[i] = nil
}

func (c *testCluster) stopAll() {
	for i := range c.nodes {
		c.stop(i)
	}
}

// clientConfig returns the configuration of a client for the given nodes, or for all if none is
// given.
func (c *testCluster) clientConfig(nodes ...int) client.Config {
	certs := filepath.Join(c.dir, "certs")
	cfg := client.Config{
		CAFile: filepath.Join(certs, "ca.crt"), CertFile: filepath.Join(certs, "client.crt"), KeyFile: filepath.Join(certs, "client.key"),
		Timeout: testkit.Limit,
	}
	for i := range c.cfgs {
		if len(nodes) == 0 || i == nodes[0] {
			cfg.Addrs = append(cfg.Addrs, c.cfgs[i].Listen)
		}
	}
	return cfg
}

// clientOf returns the configuration of a client for the node at an address, with this cluster's
// certificates.
func (c *testCluster) clientOf(addr string) client.Config {
	cfg := c.clientConfig()
	cfg.Addrs = []string{addr}
	return cfg
}

func (c *testCluster) client(cfg client.Config) *client.Client {
	c.t.Helper()
	began := time.Now()
	cl, err := client.Open(c.t.Context(), cfg)
	for errors.Is(err, kv.ErrUnavailable) && time.Since(began) < testkit.Limit { // the cluster is still being founded
		cl, err = client.Open(c.t.Context(), cfg)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { cl.Close() })
	return cl
}

// decided repeats a change of the catalogue while its outcome is unknown: on a busy machine, the meta group may lose its
// leader. If an earlier attempt was applied after all, the next one fails with whenApplied.
func decided(whenApplied error, change func() error) error {
	began := time.Now()
	err := change()
	for errors.Is(err, kv.ErrUnknown) && time.Since(began) < testkit.Limit {
		if err = change(); errors.Is(err, whenApplied) {
			return nil
		}
	}
	return err
}

// bucket creates a bucket and opens it.
func bucket(t testing.TB, cl *client.Client, name string) *client.Bucket {
	t.Helper()
	testkit.Must(t, decided(kv.ErrExists, func() error { return cl.CreateBucket(t.Context(), name) }))
	b, err := cl.Bucket(t.Context(), name)
	testkit.Must(t, err)
	return b
}

// somePairs returns n pairs, whose values contain the round and their number.
func somePairs(n int, round string) []kv.Pair {
	pairs := make([]kv.Pair, n)
	for i := range pairs {
		pairs[i] = kv.Pair{Key: fmt.Sprintf("key-%05d", i), Value: fmt.Appendf(nil, "%s of %d", round, i)}
	}
	return pairs
}

func keysOf(pairs []kv.Pair) []string {
	keys := make([]string, len(pairs))
	for i := range pairs {
		keys[i] = pairs[i].Key
	}
	return keys
}

// through opens a bucket through one node, which coordinates its batches.
func (c *testCluster) through(i int, name string) *client.Bucket {
	c.t.Helper()
	cfg := c.clientConfig(i)
	cfg.Through = true
	b, err := c.client(cfg).Bucket(c.t.Context(), name)
	testkit.Must(c.t, err)
	return b
}

// expect reads the keys of pairs and fails the test unless it gets exactly their values.
func expect(t *testing.T, who string, b *client.Bucket, pairs []kv.Pair) {
	t.Helper()
	got, err := b.GetMany(t.Context(), keysOf(pairs))
	testkit.Must(t, err)
	for i, p := range got {
		if p == nil || p.Key != pairs[i].Key || string(p.Value) != string(pairs[i].Value) {
			t.Fatalf("%s: position %d is %v, want %s = %q", who, i, p, pairs[i].Key, pairs[i].Value)
		}
	}
}

// eventually waits until ok returns "". within is how long that may take on an idle machine; a busy one
// gets testkit.Limit more. After that, eventually fails the test with the last result.
func eventually(t testing.TB, within time.Duration, ok func() string) {
	t.Helper()
	within += testkit.Limit
	deadline := time.NewTimer(within)
	defer deadline.Stop()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		missing := ok()
		if missing == "" {
			return
		}
		select {
		case <-tick.C:
		case <-deadline.C:
			t.Fatalf("after %v: %s", within, missing)
		}
	}
}

// versions names a node that doesn't report the given cluster version, or returns "".
func (c *testCluster) versions(want int) string {
	for _, n := range c.nodes {
		if n == nil {
			continue
		}
		if s := n.Status(); s.ClusterVersion != want {
			return fmt.Sprintf("%s says the cluster has version %d, want %d", s.Node, s.ClusterVersion, want)
		}
	}
	return ""
}
