package kvtest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator/fault"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const (
	defaultNodes = 3
	// maxNodes is more than is useful in one process.
	maxNodes = 16
	// defaultTimeout leaves a busy machine time for several elections.
	defaultTimeout = 30 * time.Second
)

// Config configures a cluster. Fields that are zero have their defaults.
type Config struct {
	// Nodes is the number of nodes, at most 16. There are two shards for each, with up to three
	// replicas. Default: 3.
	Nodes int
	// Timeout limits Redis commands, HTTP requests, and Go calls without a deadline. Default: 30 s.
	Timeout time.Duration
	// Logger receives the nodes' log messages. Default: no logging.
	Logger *slog.Logger
}

// Cluster is a cluster within a test.
type Cluster struct {
	t       testing.TB
	timeout time.Duration
	members *testcluster.Cluster[cluster.Config, *cluster.Node]
	faults  *fault.Injector
	control *fault.Control
	nodes   []*Node
	client  *client.Client
	layout  *sharding.Map // from currentMap
}

// StartCluster starts a cluster on 127.0.0.1, and waits until it serves. It is removed when the test
// ends. Each call starts a new one, so parallel tests share nothing.
func StartCluster(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	if cfg.Nodes < 0 || cfg.Nodes > maxNodes {
		t.Fatalf("kvtest: %d nodes, want 1 to %d", cfg.Nodes, maxNodes)
	}
	if cfg.Timeout < 0 {
		t.Fatalf("kvtest: a timeout of %v, want more than 0", cfg.Timeout)
	}
	c := &Cluster{t: t, timeout: cmp.Or(cfg.Timeout, defaultTimeout), faults: fault.NewRepeatable()}
	c.control = fault.NewControl(c.faults)
	t.Cleanup(c.release) // first, so that it runs after the nodes have closed
	c.members = testcluster.New(t, cluster.Open, cmp.Or(cfg.Nodes, defaultNodes), func(i int, node *cluster.Config) {
		node.Faults = c.faults
		node.DiskReserveBytes = cluster.MinDiskReserveBytes // the default takes gigabytes
		node.Logger = nil
		node.Shards = sharding.ShardsPerNode * cmp.Or(cfg.Nodes, defaultNodes) // so that a fault spares most keys
		if cfg.Logger != nil {
			node.Logger = cfg.Logger.With("kvtest", node.Name)
		}
		c.nodes = append(c.nodes, &Node{
			c: c, index: i, addr: node.Listen, redisAddr: testcluster.FreeAddr(t), httpAddr: testcluster.FreeAddr(t),
		})
	})
	t.Cleanup(func() {
		for _, missed := range c.control.TakeMissed() {
			t.Logf("kvtest: %s; Cluster.RequireFired makes this fail the test", missed)
		}
		c.control.Heal()
		for _, n := range c.nodes {
			n.closeGateways()
		}
	})
	c.Heal()
	c.layout = c.currentMap()
	c.client = c.members.Client(c.ClientConfig())
	return c
}

func (c *Cluster) release() {
	c.faults.Close()
	for _, n := range c.nodes {
		freeport.Release(n.addr, n.redisAddr, n.httpAddr)
	}
}

// Client returns a client of all nodes, the same one each time. It is closed when the test ends.
func (c *Cluster) Client() *client.Client { return c.client }

// ClientConfig returns the configuration for further clients. Save it for a client in another process.
func (c *Cluster) ClientConfig() client.Config {
	cfg := c.members.ClientConfig()
	cfg.Timeout = c.timeout
	return cfg
}

// Bucket opens a bucket with [Cluster.Client], and creates it if it is missing.
func (c *Cluster) Bucket(name string) *client.Bucket {
	c.t.Helper()
	return c.bucket(name, kv.BucketOptions{})
}

// RedisBucket is [Cluster.Bucket] for the bucket that holds a Redis database, which is usually 0. It has one slot.
func (c *Cluster) RedisBucket(database int) *client.Bucket {
	c.t.Helper()
	return c.bucket(redis.DefaultBucket(database), kv.BucketOptions{OneSlot: true})
}

func (c *Cluster) bucket(name string, o kv.BucketOptions) *client.Bucket {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Limit)
	defer cancel()
	if err := c.client.CreateBucketWith(ctx, name, o); !errors.Is(err, kv.ErrExists) {
		testkit.Must(c.t, err)
	}
	b, err := c.client.Bucket(ctx, name)
	testkit.Must(c.t, err)
	return b
}

// Node returns a node by its index, from 0. Error messages call the nodes n1, n2 and so on.
func (c *Cluster) Node(i int) *Node {
	c.t.Helper()
	if i < 0 || i >= len(c.nodes) {
		c.t.Fatalf("kvtest: node %d, want 0 to %d", i, len(c.nodes)-1)
	}
	return c.nodes[i]
}

// Shard returns the shard of a key. It is the same in every run that has as many nodes, and creates
// its buckets in the same order. Replacing a bucket moves its keys, so open it again before you ask.
func (c *Cluster) Shard(b *client.Bucket, key string) sharding.Shard {
	c.t.Helper()
	owner, bucket := b.ID()
	if bucket == 0 {
		c.t.Fatalf("kvtest: no call has looked the lazy bucket %q up yet; pass the result of Cluster.Bucket", b.Name())
	}
	if owner != c.layout.Cluster {
		c.t.Fatalf("kvtest: bucket %q belongs to another cluster", b.Name())
	}
	return c.currentMap().ShardOfKey(bucket, key)
}

// currentMap returns the newest map that a node has had. A test may have split shards.
func (c *Cluster) currentMap() *sharding.Map {
	for _, n := range c.members.Nodes {
		if n == nil {
			continue
		}
		if m := n.Coordinator().Map(); m != nil && (c.layout == nil || m.Epoch > c.layout.Epoch) {
			c.layout = m
		}
	}
	return c.layout
}

// Leader waits until the shard of a key has a leader with a majority, and returns that node.
func (c *Cluster) Leader(b *client.Bucket, key string) *Node {
	c.t.Helper()
	var addr string
	c.must(func(ctx context.Context) (err error) {
		addr, err = c.control.Leader(ctx, c.Shard(b, key))
		return err
	})
	return c.nodes[slices.IndexFunc(c.nodes, func(n *Node) bool { return n.addr == addr })]
}

// must fails the test unless a call that waits for leaders succeeds.
func (c *Cluster) must(call func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Limit)
	defer cancel()
	if err := call(ctx); err != nil {
		c.t.Fatalf("kvtest: %v", err)
	}
}
