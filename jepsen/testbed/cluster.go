//go:build linux

package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/jepsen/disk"
	"github.com/manykv/manykv/jepsen/vnet"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

const (
	// callTime bounds clients' calls without a deadline of their own.
	callTime = 20 * time.Second
	// CatchUpTime is how long a new cluster may take until every shard accepts writes, and a
	// node until it has caught up: Raft waits up to 10 s before it contacts a follower again
	// that was unreachable, and the machine may be busy.
	CatchUpTime = time.Minute
	// RequestTime limits one request to change shards or nodes, as in the command manykv.
	RequestTime = 10 * time.Second
	// replaceTime is how long a node that lost its data may take to catch up.
	replaceTime = 2 * time.Minute
	nodePort    = 7400
	redisPort   = 6379
	apiPort     = 8400
)

// Setup describes a cluster under test.
type Setup struct {
	// Program is what the nodes run.
	Program Program
	// Exceptions are the programs that some nodes begin with instead, by the node's index.
	Exceptions map[int]Program
	// Dir is a folder for everything: certificates, data, logs.
	Dir   string
	Nodes int
	// Spares is the number of further nodes, which are prepared but not started.
	Spares int
	Seed   uint64
	// Network gives every node a network of its own, and Disks a disk of its own, on which faults
	// can be injected.
	Network, Disks bool
	// DeviceProcess runs them in a child process with a higher priority, so that this process and the nodes can share
	// a lower one. The program's main function must call ServeDevices if its argument is DevicesArg.
	DeviceProcess bool
	// Links is the quality of the network's links until a fault changes them.
	Links vnet.Link
	// MTU is the size of the largest packet on the network; default 1500.
	MTU uint32
	// Zones gives each node a zone.
	Zones bool
	// Clock reports that Program was built with clocks that can be wrong (clock.go). The monotonic clock is then
	// fast by up to a twelfth, which differs by node and start.
	Clock bool
	// JournalBytes is the nodes' setting; 0: their default.
	JournalBytes int64
	// DiskReserveBytes is the nodes' setting; 0: their default.
	DiskReserveBytes int64
	// EventBytes is the nodes' setting; 0: their default.
	EventBytes int64
	// HealAfter is the nodes' setting; 0: their default.
	HealAfter time.Duration
	// SmallCaches gives each node tiny caches and write buffers for three starts in four, so that reads hit,
	// miss and evict.
	SmallCaches bool
	// RedisDatabases, if not "", makes the nodes serve Redis clients with that setting.
	RedisDatabases string
	// API makes the nodes serve the HTTP API.
	API bool
	// ClusterVersion is the nodes' setting: the highest format version that their cluster may
	// upgrade to; 0: the newest.
	ClusterVersion int
	// Carrier is the setting of nodes and clients; "": their default.
	Carrier string
	// Env are additional environment variables for the nodes.
	Env []string
	// NodeEnv are further variables for some nodes, by the node's index.
	NodeEnv map[int][]string
}

// valueCaches are the sizes that a node takes in turn with SmallCaches; "" is the default. A run has about 30 MiB of small pairs.
var valueCaches = []string{"1MiB", "", "8MiB", "2MiB"}

// Cluster is the nodes of a run.
type Cluster struct {
	// Nodes are the members, and Spares the nodes that can be added.
	Nodes, Spares []*Node
	// Net is their network; nil without Setup.Network.
	Net Network
	// Certificates are those of the nodes and the clients.
	Certificates *Certificates

	all   []*Node // members and spares
	setup Setup
	logs  []*os.File

	devices  *deviceProcess // nil without Setup.DeviceProcess
	follower *Follower      // nil without NewFollower
}

// Prepare creates the certificates, directories and addresses of new nodes, but starts none.
func Prepare(ctx context.Context, s Setup) (_ *Cluster, err error) {
	c := &Cluster{setup: s}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	var names []string
	for i := range s.Nodes + s.Spares {
		names = append(names, NodeName(i))
	}
	c.Certificates = &Certificates{dir: filepath.Join(s.Dir, "certs"), program: s.Program}
	if err := c.Certificates.make(ctx, names); err != nil {
		return nil, err
	}
	if s.DeviceProcess {
		if c.devices, err = startDevices(deviceCommand()); err != nil {
			return nil, err
		}
	}
	if s.Network {
		network := vnet.Config{Here: Clients, Nodes: names, Seed: s.Seed, MTU: s.MTU}
		if c.Net, err = c.devices.openNetwork(network); err != nil {
			return nil, err
		}
		c.Net.SetAll(s.Links)
	}
	addrs, err := c.addrs(nodePort, names...)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		if err := c.add(name, addrs, i); err != nil {
			return nil, err
		}
		if program, ok := s.Exceptions[i]; ok {
			c.all[i].Program = program
		}
	}
	c.Nodes, c.Spares = slices.Clone(c.all[:s.Nodes]), slices.Clone(c.all[s.Nodes:])
	return c, nil
}

// addrs returns an address for each node: with the port if nodes have their own networks, otherwise with any free one.
func (c *Cluster) addrs(port int, names ...string) ([]string, error) {
	if c.Net == nil {
		return freeport.Addrs(len(names))
	}
	var addrs []string
	for _, name := range names {
		addrs = append(addrs, fmt.Sprintf("%s:%d", c.Net.Addr(name), port))
	}
	return addrs, nil
}

// add prepares a node.
func (c *Cluster) add(name string, addrs []string, i int) error {
	s := c.setup
	node := &Node{Program: s.Program, Addr: addrs[i], Dir: filepath.Join(s.Dir, name), ClockFile: filepath.Join(s.Dir, name+".clock")}
	for port, addr := range map[int]*string{redisPort: &node.Redis, apiPort: &node.API} {
		own, err := c.addrs(port, name)
		if err != nil {
			return err
		}
		*addr = own[0]
	}
	log, err := os.OpenFile(filepath.Join(s.Dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	c.logs = append(c.logs, log)
	node.log = log
	if err := os.MkdirAll(node.Dir, 0o700); err != nil {
		return err
	}
	if s.Disks {
		node.Disk, err = c.devices.openDisk(disk.Config{Mount: node.Dir, Store: filepath.Join(s.Dir, name+".disk"), Seed: s.Seed + uint64(i)})
		if err != nil {
			return err
		}
	}
	certs := c.Certificates.dir
	args := []string{
		"server", "--data-dir", node.Dir, "--listen", node.Addr, "--join", strings.Join(addrs[:s.Nodes], ","),
		"--ca-file", filepath.Join(certs, "ca.crt"), "--gossip-key-file", filepath.Join(certs, "gossip.key"),
		"--cert-file", filepath.Join(certs, name+".crt"), "--key-file", filepath.Join(certs, name+".key"),
		"--journal-bytes", fmt.Sprint(s.JournalBytes),
	}
	if i < s.Nodes {
		args = append(args, "--bootstrap-expect", fmt.Sprint(s.Nodes))
	}
	starts := 0
	node.Process = &Process{Name: name, Command: func() *exec.Cmd {
		starts++
		cmd := exec.Command(node.Program.Path, args...)
		cmd.Env = slices.Concat(os.Environ(), s.Env, s.NodeEnv[i])
		if held := c.setup.ClusterVersion; held != 0 { // s is a copy, which Upgrade does not change
			cmd.Env = append(cmd.Env, fmt.Sprintf("MANYKV_CLUSTER_VERSION=%d", held))
		}
		cmd.Env = append(cmd.Env, s.settings(node, i, starts)...)
		if s.Carrier != "" {
			cmd.Env = append(cmd.Env, "MANYKV_CARRIER="+s.Carrier)
		}
		if s.Clock {
			cmd.Env = append(cmd.Env, "MANYKV_CLOCK_FILE="+node.ClockFile, fmt.Sprintf("MANYKV_CLOCK_FAST=%d", (i+starts)%3*MaxClockDrift/2))
		}
		cmd.Stdout, cmd.Stderr = log, log
		return cmd
	}}
	if c.Net != nil {
		node.Thread = func(f func() error) error { return c.Net.Do(name, f) }
	}
	c.all = append(c.all, node)
	return nil
}

// settings returns the variables for a start of the i-th node.
func (s Setup) settings(node *Node, i, starts int) (env []string) {
	if s.RedisDatabases != "" {
		env = append(env, "MANYKV_REDIS="+node.Redis, "MANYKV_REDIS_OPEN=true", "MANYKV_REDIS_DATABASES="+s.RedisDatabases)
		if starts > 1 && (i+starts)%3 == 0 { // most starts keep the default, which also tests followers
			env = append(env, "MANYKV_REDIS_READ=leader")
		}
	}
	if size := valueCaches[(i+starts)%len(valueCaches)]; s.SmallCaches && size != "" {
		env = append(env, "MANYKV_VALUE_CACHE_BYTES="+size, "MANYKV_CACHE_BYTES=1MiB", "MANYKV_WRITE_BUFFER_BYTES=1MiB")
	}
	if s.DiskReserveBytes != 0 {
		env = append(env, fmt.Sprintf("MANYKV_DISK_RESERVE_BYTES=%d", s.DiskReserveBytes))
	}
	if s.EventBytes != 0 {
		env = append(env, fmt.Sprintf("MANYKV_EVENT_BYTES=%d", s.EventBytes))
	}
	if s.HealAfter != 0 {
		env = append(env, "MANYKV_HEAL_AFTER="+s.HealAfter.String())
	}
	if s.Zones {
		env = append(env, "MANYKV_ZONE="+ZoneName(i))
	}
	if s.API {
		env = append(env, "MANYKV_API="+node.API, "MANYKV_API_OPEN=true")
	}
	return env
}

// founded waits until every shard accepts writes.
func (c *Cluster) founded(ctx context.Context) (err error) {
	one, err := c.Dial(ctx, AnyNode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, one.Close()) }()
	if err := CreateBucket(ctx, one, ProbeBucket, kv.BucketOptions{}); err != nil {
		return err
	}
	bucket, err := one.Bucket(ctx, ProbeBucket)
	if err != nil {
		return err
	}
	if err := (&Prober{Bucket: bucket}).Await(ctx); err != nil {
		return err
	}
	if !c.setup.Zones {
		return nil
	}
	return Poll(ctx, func() error { return zonesKnown(ctx, one) })
}

// zonesKnown returns an error until a new client would learn the zones of all nodes.
func zonesKnown(ctx context.Context, one *client.Client) error {
	nodes, err := one.Status(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Err != nil {
			return n.Err
		}
		hasMeta := slices.ContainsFunc(n.Status.Shards, func(s coordinator.ShardStatus) bool { return s.Shard == sharding.Meta })
		if known := len(n.Status.Zones); hasMeta && known < len(nodes) {
			return fmt.Errorf("%s knows the zones of %d nodes, want %d", n.Node, known, len(nodes))
		}
	}
	return nil
}

// ProbeBucket is where probers write.
const ProbeBucket = "probes"

// Dial opens a client. If node is 0 or more, that node coordinates the client's calls, and the
// others only do if it does not answer. Otherwise it is AnyNode, or a result of Beside.
func (c *Cluster) Dial(ctx context.Context, node int) (*client.Client, error) {
	return c.DialWithTimeout(ctx, node, callTime)
}

// DialWithTimeout is Dial with another client.Config.Timeout.
func (c *Cluster) DialWithTimeout(ctx context.Context, node int, timeout time.Duration) (*client.Client, error) {
	return client.Open(ctx, c.clientConfig(node, timeout))
}

// DialForAWhile is DialWithTimeout for a client that loses its network for good after some time. That takes TCP, so with
// only QUIC, the client stays connected.
func (c *Cluster) DialForAWhile(ctx context.Context, node int, timeout, life time.Duration) (*client.Client, error) {
	cfg, end := c.clientConfig(node, timeout), time.Now().Add(life)
	if cfg.Carrier == string(transport.CarrierQUIC) {
		return client.Open(ctx, cfg)
	}

	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{Deadline: end}).DialContext(ctx, network, address)
		if err == nil {
			time.AfterFunc(time.Until(end), func() { _ = conn.Close() }) // the client may have closed it
		}
		return conn, err
	}

	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	return client.Open(ctx, cfg)
}

func (c *Cluster) clientConfig(node int, timeout time.Duration) client.Config {
	// After an outage, a client dials all its addresses. A run's hundred clients share one process and its handshakes.
	const maxAddrs = 3
	var addrs []string
	for i := range min(len(c.Nodes), maxAddrs) {
		addrs = append(addrs, c.Nodes[(i+max(node, 0))%len(c.Nodes)].Addr)
	}
	cfg := clientConfig(c.setup.Dir, c.setup.Carrier, node >= 0, addrs)
	cfg.Timeout = timeout
	if node < AnyNode {
		cfg.Zone = ZoneName(Beside(node))
	}
	return cfg
}

// Dial opens a client with the certificates in a folder's certs.
func Dial(ctx context.Context, dir, carrier string, through bool, addrs ...string) (*client.Client, error) {
	return client.Open(ctx, clientConfig(dir, carrier, through, addrs))
}

func clientConfig(dir, carrier string, through bool, addrs []string) client.Config {
	certs := filepath.Join(dir, "certs")
	return client.Config{
		Addrs: addrs, Through: through, Timeout: callTime, Carrier: carrier,
		CAFile: filepath.Join(certs, "ca.crt"), CertFile: filepath.Join(certs, "client.crt"), KeyFile: filepath.Join(certs, "client.key"),
	}
}

// Stop stops all nodes as an operator does.
func (c *Cluster) Stop() error {
	var errs []error
	for _, node := range c.all {
		errs = append(errs, node.Stop(StopTime), node.Deaths())
	}
	return errors.Join(errs...)
}

// KeepData copies the nodes' data from their disks, which disappear with the run, into folders
// beside them. It uses another process to read them: see package disk.
func (c *Cluster) KeepData(ctx context.Context) error {
	if !c.setup.Disks {
		return nil
	}
	var errs []error
	for _, node := range c.all {
		if out, err := exec.CommandContext(ctx, "cp", "-r", node.Dir, node.Dir+".data").CombinedOutput(); err != nil {
			errs = append(errs, fmt.Errorf("%w: %s", err, out))
		}
	}
	return errors.Join(errs...)
}

// Close stops running nodes and removes the network and the disks.
func (c *Cluster) Close() error {
	var errs []error
	if c.follower != nil {
		errs = append(errs, c.follower.close())
	}
	for _, node := range c.all {
		if node.child != nil {
			errs = append(errs, Kill(node.Process))
		}
	}
	for _, node := range c.all {
		if node.Disk != nil {
			errs = append(errs, node.Disk.Close())
		}
	}
	if c.Net != nil {
		errs = append(errs, c.Net.Close())
	}
	if c.devices != nil {
		errs = append(errs, c.devices.close())
	}
	for _, l := range c.logs {
		errs = append(errs, l.Close())
	}
	return errors.Join(errs...)
}
