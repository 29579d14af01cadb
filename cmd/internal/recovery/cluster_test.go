package recovery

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
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

// patience is far more than anything here takes, even on a busy machine.
const patience = testkit.Limit

// testCluster is a cluster of nodes in this process, on loopback.
type testCluster struct {
	t     testing.TB
	dir   string
	cfgs  []cluster.Config
	nodes []*cluster.Node
}

func testLogger(name string) *slog.Logger {
	if os.Getenv("MANYKV_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, nil)).With("node", name)
}

func freeAddr(t testing.TB) string {
	t.Helper()
	addrs, err := freeport.Addrs(1)
	testkit.Must(t, err)
	return addrs[0]
}

// startCluster starts n nodes.
func startCluster(t testing.TB, n int, edit func(cfg *cluster.Config)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, dir: t.TempDir(), nodes: make([]*cluster.Node, n)}
	certs := filepath.Join(c.dir, "certs")
	testkit.Must(t, pki.NewCA(certs, "old"))
	testkit.Must(t, pki.IssueClient(certs, "client"))
	join, err := freeport.Addrs(n)
	testkit.Must(t, err)
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		testkit.Must(t, pki.IssueNode(certs, name, nil))
		cfg := nodeConfig(certs, filepath.Join(c.dir, name), name, join[i], join)
		cfg.BootstrapExpect = n
		if edit != nil {
			edit(&cfg)
		}
		c.cfgs = append(c.cfgs, cfg)
		c.start(i)
	}
	t.Cleanup(func() {
		for i := range c.nodes {
			c.stop(i)
		}
	})
	return c
}

func nodeConfig(certs, data, name, addr string, join []string) cluster.Config {
	return cluster.Config{
		Name: name, DataDir: data, Listen: addr, Join: join, Logger: testLogger(name), JournalBytes: 8 << 20,
		CAFile: filepath.Join(certs, "ca.crt"), GossipKeyFile: filepath.Join(certs, "gossip.key"),
		CertFile: filepath.Join(certs, name+".crt"), KeyFile: filepath.Join(certs, name+".key"),
	}
}

func (c *testCluster) start(i int) {
	c.t.Helper()
	node, err := cluster.Open(c.cfgs[i])
	testkit.Must(c.t, err)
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

// eventually waits until ok returns "". If that takes too long, it fails the test with the last result.
func eventually(t testing.TB, ok func() string) {
	t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		missing := ok()
		if missing == "" {
			return
		}
		if time.Now().After(end) {
			t.Fatal(missing)
		}
	}
}

// caughtUp waits until a node has all acknowledged entries of its shards: a majority acknowledges them without it.
func (c *testCluster) caughtUp(i int) {
	c.t.Helper()
	eventually(c.t, func() string { // then it has opened its replicas
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		defer cancel()
		if err := c.nodes[i].Ready(ctx); err != nil {
			return err.Error()
		}
		return ""
	})
	committed := make(map[sharding.Shard]uint64)
	for _, n := range c.nodes {
		if n == nil {
			continue
		}
		for _, s := range n.Status().Shards {
			committed[s.Shard] = max(committed[s.Shard], s.Commit)
		}
	}
	eventually(c.t, func() string {
		for _, s := range c.nodes[i].Status().Shards {
			if s.Commit < committed[s.Shard] {
				return fmt.Sprintf("shard %d: n%d has entry %d, want %d", s.Shard, i+1, s.Commit, committed[s.Shard])
			}
		}
		return ""
	})
}

func mapOf(t testing.TB, cl *client.Client) *sharding.Map {
	t.Helper()
	m, err := cl.Nodes(t.Context())
	testkit.Must(t, err)
	return m
}

// dirs returns the data directories of some nodes.
func (c *testCluster) dirs(nodes ...int) (dirs []string) {
	for _, i := range nodes {
		dirs = append(dirs, c.cfgs[i].DataDir)
	}
	return dirs
}

func (c *testCluster) client() *client.Client {
	c.t.Helper()
	certs := filepath.Join(c.dir, "certs")
	cfg := client.Config{CAFile: filepath.Join(certs, "ca.crt"), CertFile: filepath.Join(certs, "client.crt"), KeyFile: filepath.Join(certs, "client.key")}
	for i := range c.cfgs {
		cfg.Addrs = append(cfg.Addrs, c.cfgs[i].Listen)
	}
	return open(c.t, cfg)
}

func open(t testing.TB, cfg client.Config) *client.Client {
	t.Helper()
	cfg.Timeout = patience
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cl, err := client.Open(ctx, cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = cl.Close() })
	return cl
}

// create creates a bucket, again if a change of leaders has lost the answer.
func create(t testing.TB, c *client.Client, name string) *client.Bucket {
	t.Helper()
	err := c.CreateBucket(t.Context(), name)
	for errors.Is(err, kv.ErrUnknown) {
		err = c.CreateBucket(t.Context(), name)
	}
	if !errors.Is(err, kv.ErrExists) {
		testkit.Must(t, err)
	}
	return bucket(t, c, name)
}

func bucket(t testing.TB, c *client.Client, name string) *client.Bucket {
	t.Helper()
	b, err := c.Bucket(t.Context(), name)
	testkit.Must(t, err)
	return b
}

func pairs(n int, text string) (all []kv.Pair) {
	for i := range n {
		all = append(all, kv.Pair{Key: fmt.Sprintf("%s-%d", text, i), Value: []byte(fmt.Sprintf("%s=%d", text, i))})
	}
	return all
}

// expect checks which pairs a bucket has: those for which has is true, all if it is nil.
func expect(t testing.TB, b *client.Bucket, want []kv.Pair, has func(key string) bool) {
	t.Helper()
	var keys []string
	for _, p := range want {
		keys = append(keys, p.Key)
	}
	got, err := b.GetMany(t.Context(), keys)
	testkit.Must(t, err)
	missing, surplus := 0, 0
	for i, p := range want {
		expected := has == nil || has(p.Key)
		switch found := got[i] != nil && string(got[i].Value) == string(p.Value); {
		case expected && !found:
			missing++
		case !expected && found:
			surplus++
		}
	}
	if missing > 0 || surplus > 0 {
		t.Errorf("of %d pairs like %s, %d are missing and %d should not be there", len(want), want[0].Key, missing, surplus)
	}
}

// recovered is a new cluster.
type recovered struct {
	*testCluster
	target Target
}

// build builds a new cluster with nodes at some addresses, and starts it.
func build(t testing.TB, p *Plan, name string, addrs []string) *recovered {
	t.Helper()
	r := &recovered{target: Target{Dir: filepath.Join(t.TempDir(), "new"), Cluster: name}}
	for i, addr := range addrs {
		r.target.Nodes = append(r.target.Nodes, Node{Name: sharding.NodeID(fmt.Sprintf("n%d", i+1)), Addr: addr})
	}
	testkit.Must(t, p.Build(t.Context(), r.target, &Progress{}))
	testkit.Must(t, p.Close())
	r.testCluster = &testCluster{t: t, dir: r.target.Dir, nodes: make([]*cluster.Node, len(addrs))}
	for i, node := range r.target.Nodes {
		r.cfgs = append(r.cfgs, nodeConfig(filepath.Join(r.dir, certsDir), r.target.data(node), string(node.Name), node.Addr, addrs))
		r.start(i)
	}
	t.Cleanup(func() {
		for i := range r.nodes {
			r.stop(i)
		}
	})
	return r
}
