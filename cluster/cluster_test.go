package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// testCluster adds what the tests of this package do with their nodes.
type testCluster struct {
	*testcluster.Cluster[Config, *Node]
	t testing.TB
}

// newCluster configures n nodes, and starts none.
func newCluster(t testing.TB, n int, edit func(i int, cfg *Config)) *testCluster {
	t.Helper()
	return &testCluster{t: t, Cluster: testcluster.New(t, Open, n, func(i int, cfg *Config) {
		cfg.Shards, cfg.AutoSplit = sharding.ShardsPerNode*n, "off" // most tests count on their shards
		if edit != nil {
			edit(i, cfg)
		}
	})}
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
	c.StartAll()
	for _, n := range c.Nodes {
		testkit.Eventually(c.t, func() string {
			if n.founded() == nil || n.currentMap() == nil {
				return n.Name() + " has no map: " + n.briefStatus().Reason
			}
			return ""
		})
	}
}

// openTransport opens a transport on the network of virtual.Run.
func openTransport(cfg transport.Config) (*transport.Transport, error) {
	cfg.Simulated, cfg.Dial = virtual.Network(), virtual.Dial
	return transport.Open(cfg)
}

// step runs a named part of a script, since virtual time allows no subtests.
func step(t *testing.T, name string, run func(t *testing.T)) {
	t.Helper()
	t.Log(name)
	run(t)
}

// bucket creates a bucket and opens it.
func bucket(t testing.TB, cl *client.Client, name string) *client.Bucket {
	t.Helper()
	err := cl.CreateBucket(t.Context(), name)
	for began := time.Now(); errors.Is(err, kv.ErrUnknown) && time.Since(began) < testkit.Limit; { // a stall in real time
		if err = cl.CreateBucket(t.Context(), name); errors.Is(err, kv.ErrExists) {
			err = nil
		}
	}
	testkit.Must(t, err)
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
	cfg := c.ClientConfig(i)
	cfg.Through = true
	b, err := c.Client(cfg).Bucket(c.t.Context(), name)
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

// longLimit bounds the wait for what can take a minute, such as moving all shards.
const longLimit = 2 * testkit.Limit

// awaitLogged waits until a node has logged all texts.
func (c *testCluster) awaitLogged(i int, texts ...string) {
	c.t.Helper()
	for _, text := range texts {
		testkit.Await(c.t, fmt.Sprintf("n%d logs %q", i+1, text), func() bool { return len(c.Logs[i].Lines(text)) > 0 })
	}
}

// versions names a node that doesn't report the given cluster version, or returns "".
func (c *testCluster) versions(want int) string {
	for _, n := range c.Nodes {
		if n == nil {
			continue
		}
		if s := n.briefStatus(); s.ClusterVersion != want {
			return fmt.Sprintf("%s says the cluster has version %d, want %d", s.Node, s.ClusterVersion, want)
		}
	}
	return ""
}
