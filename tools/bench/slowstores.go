package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/jepsen/disk"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/vnet"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/tools/bench/adapter"
)

// gatewayConnections limits the connections of the Redis client, and those of the HTTP client.
const gatewayConnections = 128

// startManykv starts and fills a cluster whose victim leads the meta group.
func (c *slowCluster) startManykv(ctx context.Context, o *options, setup testbed.Setup) error {
	setup.Program = testbed.Program{Path: o.manykv}
	setup.RedisDatabases, setup.API = "0="+bucketName, true
	setup.Env = slices.Clone(batchSettings)
	o.withMemory("1GiB")
	if o.memory != defaultMemory {
		setup.Env = append(setup.Env, "MANYKV_MEMORY="+o.memory)
	}
	bed, err := testbed.Form(ctx, setup)
	if err != nil {
		return err
	}
	c.closers = append(c.closers, bed.Close)
	c.version, c.network = manykvVersion(ctx, o.manykv), bed.Net
	for _, node := range bed.Nodes {
		c.closers = append(c.closers, node.Deaths)
	}
	if err := c.openBucket(ctx, o, bed); err != nil {
		return err
	}
	// Asking for the status refreshes a client's map, which must not help the measured client.
	observer, err := bed.Dial(ctx, testbed.AnyNode)
	if err != nil {
		return err
	}
	c.closers = append(c.closers, observer.Close)
	leaders := testbed.LeadersBy(observer)
	name := leaders(ctx)[uint32(sharding.Meta)]
	at := slices.IndexFunc(bed.Nodes, func(n *testbed.Node) bool { return n.Name == name })
	if at < 0 {
		return errors.New("the meta group has no leader")
	}
	c.victim = bed.Nodes[at]
	progress("%s leads the meta group; all leaders: %v", name, leaders(ctx))
	c.observe = func(ctx context.Context) (map[string]string, bool, error) {
		m, err := observer.Nodes(ctx)
		if err != nil {
			return nil, false, err
		}
		all, err := observer.Status(ctx)
		// A shard without a known leader may be led by a victim that has not answered.
		known := slices.Collect(maps.Values(testbed.Leaders(all)))
		return testbed.SlowNodes(all), len(known) <= len(m.Groups) || slices.Contains(known, name), err
	}
	c.openGateways(bed.Nodes[(at+1)%len(bed.Nodes)])
	return nil
}

// openBucket adds manykv's Go client.
func (c *slowCluster) openBucket(ctx context.Context, o *options, bed *testbed.Cluster) error {
	one, err := bed.Dial(ctx, testbed.AnyNode)
	if err != nil {
		return err
	}
	c.closers = append(c.closers, one.Close)
	if err := testbed.CreateBucket(ctx, one, bucketName, kv.BucketOptions{Spread: true}); err != nil {
		return err
	}
	bucket, err := one.Bucket(ctx, bucketName)
	if err != nil {
		return err
	}
	return c.fill(ctx, o, bucket)
}

// fill adds a store's own client, and writes all keys with it.
func (c *slowCluster) fill(ctx context.Context, o *options, store benchload.Store) error {
	c.clients = append(c.clients, slowClient{"Go", store})
	return o.load(store, fullSpeedCallers).Fill(ctx, new(benchload.Seen))
}

// openGateways adds a Redis client and an HTTP client of a node.
func (c *slowCluster) openGateways(node *testbed.Node) {
	r := redis.NewClient(&redis.Options{
		Addr: node.Redis, PoolSize: gatewayConnections, MaxRetries: -1,
		ReadTimeout: callTimeout, ContextTimeoutEnabled: true,
	})
	h := &http.Client{Transport: &http.Transport{
		MaxConnsPerHost: gatewayConnections, MaxIdleConnsPerHost: gatewayConnections, DisableCompression: true,
	}}
	c.closers = append(c.closers, r.Close, func() error {
		h.CloseIdleConnections()
		return nil
	})
	c.clients = append(c.clients,
		slowClient{"Redis", adapter.Redis{Client: r}},
		slowClient{"HTTP", adapter.HTTP{Client: h, URL: "http://" + node.API + "/v1/buckets/" + bucketName}})
}

// startEtcd starts and fills a cluster whose victim is the leader.
func (c *slowCluster) startEtcd(ctx context.Context, o *options, setup testbed.Setup) (err error) {
	const peerPort, clientPort = 2400, 2500 // this process has its own network namespace
	var names, peers, endpoints []string
	for i := range setup.Nodes {
		names = append(names, testbed.NodeName(i))
	}
	if setup.Network {
		if c.network, err = vnet.Open(vnet.Config{Here: testbed.Clients, Nodes: names}); err != nil {
			return err
		}
		c.closers = append(c.closers, c.network.Close)
	}
	for i, name := range names {
		host := "127.0.0.1"
		if setup.Network {
			host = c.network.Addr(name).String()
		}
		peers = append(peers, fmt.Sprintf("http://%s:%d", host, peerPort+i))
		endpoints = append(endpoints, fmt.Sprintf("http://%s:%d", host, clientPort+i))
	}
	var members []*testbed.Node
	for i, name := range names {
		node := &testbed.Node{Process: &testbed.Process{Name: name}, Dir: filepath.Join(setup.Dir, name)}
		if err := c.startMember(node, setup, o.etcd, etcdArgs(i, node.Dir, peers, endpoints)); err != nil {
			return err
		}
		members = append(members, node)
	}
	s, err := connectEtcd(ctx, new(processes), endpoints)
	if err != nil {
		return err
	}
	c.version, c.closers = s.version, append(c.closers, s.close)
	if err := c.fill(ctx, o, s.store); err != nil {
		return err
	}
	for i, endpoint := range endpoints {
		c.victim = members[i]
		c.observe = func(ctx context.Context) (map[string]string, bool, error) {
			ctx, cancel := context.WithTimeout(ctx, slowTimeout)
			defer cancel()
			status, err := s.store.(etcdStore).c.Status(ctx, endpoint)
			return nil, err == nil && status.Leader == status.Header.MemberId, err
		}
		if _, leads, err := c.observe(ctx); leads || err != nil {
			return err
		}
	}
	return errors.New("etcd has no leader")
}

// startMember starts a member of etcd, with the disk and network that setup asks for.
func (c *slowCluster) startMember(node *testbed.Node, setup testbed.Setup, program string, args []string) error {
	if err := os.Mkdir(node.Dir, 0o700); err != nil {
		return err
	}
	log, err := os.Create(node.Dir + ".log")
	if err != nil {
		return err
	}
	c.closers = append(c.closers, log.Close)
	if setup.Disks {
		if node.Disk, err = disk.Open(disk.Config{Mount: node.Dir, Store: node.Dir + ".disk"}); err != nil {
			return err
		}
		c.closers = append(c.closers, node.Disk.Close)
	}
	if setup.Network {
		node.Thread = func(f func() error) error { return c.network.Do(node.Name, f) }
	}
	node.Command = func() *exec.Cmd {
		cmd := exec.Command(program, args...)
		cmd.Stdout, cmd.Stderr = log, log
		return cmd
	}
	if err := node.Start(); err != nil {
		return err
	}
	c.closers = append(c.closers, node.Deaths, func() error { return testbed.KillNodes(node) })
	return nil
}
