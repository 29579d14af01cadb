package nodesim

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

// Config describes a new cluster. Its nodes have the smallest journal and disk reserve, and split no
// shards by themselves.
type Config struct {
	Nodes    int // the founders; default 3
	Replicas int // default 3
	Shards   int // default 2
	// Prepare, if set, may change the Config and the Disk of each node before its first start.
	Prepare func(*Node)
	// Stopped leaves it to the script to start the founders, and then to call Cluster.Connect.
	Stopped bool
}

// Cluster is a simulation in progress.
type Cluster struct {
	// Admin is the operator's client.
	Admin *client.Client

	t      *testing.T
	cfg    Config
	dir    string
	log    *os.File // the script's notes and the messages of all nodes
	net    *memnet.Network
	failed atomic.Bool

	powerCuts atomic.Int64 // how often a node has lost power
	faulted   wait.Flag    // raised when a fault begins or ends

	freezing wait.Mutex // held during synctest.Wait, which allows only one caller

	mu    sync.Mutex // guards nodes
	nodes []*Node
}

// clientHost is where all clients run.
var clientHost = netip.MustParseAddr("192.0.2.250")

// link is slow enough that faults can hit a small transfer.
var link = memnet.Link{Latency: 250 * time.Microsecond, Bandwidth: 16 << 20}

func newCluster(t *testing.T, cfg Config) *Cluster {
	cfg.Nodes, cfg.Shards = cmp.Or(cfg.Nodes, 3), cmp.Or(cfg.Shards, 2)
	log, err := os.CreateTemp("", "manykv-sim-*.log")
	testkit.Must(t, err)
	fmt.Println("if the run fails, its log is kept in", log.Name())

	dir := t.TempDir()
	c := &Cluster{t: t, cfg: cfg, dir: dir, log: log, net: memnet.New(link), faulted: wait.NewFlag()}
	c.Must(pki.NewCA(testcluster.Certs(dir), testcluster.Name))
	c.Must(pki.IssueClient(testcluster.Certs(dir), "client"))
	return c
}

func (c *Cluster) found() {
	for range c.cfg.Nodes {
		c.NewNode()
	}
	if c.cfg.Stopped {
		return
	}
	for _, n := range c.Nodes() {
		n.Start()
	}
	c.Connect()
	c.AwaitHealthy()
}

// Connect waits until the cluster has been founded, and opens Admin.
func (c *Cluster) Connect() { c.Admin = c.NewClient(client.Config{}) }

// NewClient opens a client. It fills in the certificates, the network, and by default all nodes' addresses.
func (c *Cluster) NewClient(cfg client.Config) *client.Client {
	if cfg.Addrs == nil {
		for _, n := range c.Nodes() {
			cfg.Addrs = append(cfg.Addrs, n.Addr)
		}
	}
	certs := testcluster.Certs(c.dir)
	cfg.CAFile = filepath.Join(certs, "ca.crt")
	cfg.CertFile, cfg.KeyFile = filepath.Join(certs, "client.crt"), filepath.Join(certs, "client.key")
	cfg.Dial = c.net.NewProcess(clientHost).Dial
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	opened, err := client.Open(ctx, cfg)
	c.Must(err)
	return opened
}

// NewNode prepares the next of n1, n2 and so on. It neither starts the node nor adds it to the cluster.
func (c *Cluster) NewNode() *Node {
	number := len(c.Nodes()) + 1
	n := &Node{Name: fmt.Sprint("n", number), Addr: addrOf(number).String(), c: c, host: addrOf(number).Addr()}
	n.Disk = newDisk(n)
	n.clocks.reboot()
	c.Must(pki.IssueNode(testcluster.Certs(c.dir), n.Name, nil))
	var founders []string
	for i := range c.cfg.Nodes {
		founders = append(founders, addrOf(i+1).String())
	}
	n.Config = testcluster.NodeConfig[cluster.Config](c.dir, n.Name, n.Addr, founders)
	n.Config.Shards, n.Config.Replicas, n.Config.AutoSplit = c.cfg.Shards, c.cfg.Replicas, "off"
	n.Config.JournalBytes, n.Config.DiskReserveBytes = cluster.MinJournalBytes, cluster.MinDiskReserveBytes
	n.Config.CacheBytes, n.Config.ValueCacheBytes = cluster.MinCacheBytes, cluster.MinCacheBytes
	if number <= c.cfg.Nodes {
		n.Config.BootstrapExpect = c.cfg.Nodes
	}
	if c.cfg.Prepare != nil {
		c.cfg.Prepare(n)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = append(c.nodes, n)
	return n
}

func addrOf(number int) netip.AddrPort {
	return netip.MustParseAddrPort(fmt.Sprintf("192.0.2.%d:%s", number, cluster.DefaultPort))
}

// Nodes returns all nodes, including those that are stopped or no members.
func (c *Cluster) Nodes() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

// Node returns the node with a name, or nil.
func (c *Cluster) Node(name sharding.NodeID) *Node {
	for _, n := range c.Nodes() {
		if n.ID() == name {
			return n
		}
	}
	return nil
}

// Partition separates some nodes from the others until heal is called. Clients reach both sides.
func (c *Cluster) Partition(side ...*Node) (heal func()) {
	var others []netip.Addr
	for _, n := range c.Nodes() {
		if !slices.Contains(side, n) {
			others = append(others, n.host)
		}
	}
	return c.cut(fmt.Sprint("the partition of ", side), side, others)
}

// Cut separates two nodes, which still reach all others, until heal is called.
func (c *Cluster) Cut(a, b *Node) (heal func()) {
	return c.cut(fmt.Sprintf("the cut between %s and %s", a, b), []*Node{a}, []netip.Addr{b.host})
}

// Unplug separates a node from all others and from the clients until heal is called.
func (c *Cluster) Unplug(n *Node) (heal func()) {
	others := []netip.Addr{clientHost}
	for _, other := range c.Nodes() {
		if other != n {
			others = append(others, other.host)
		}
	}
	return c.cut(fmt.Sprint("the network outage of ", n), []*Node{n}, others)
}

func (c *Cluster) cut(what string, side []*Node, others []netip.Addr) (heal func()) {
	c.noteFault("%s begins", what)
	var heals []func()
	for _, n := range side {
		for _, other := range others {
			heals = append(heals, c.net.Cut(n.host, other))
		}
	}
	return sync.OnceFunc(func() {
		c.noteFault("%s ends", what)
		for _, heal := range heals {
			heal()
		}
	})
}

// clockFormat shows the time since the start, because virtual time begins at midnight.
const clockFormat = "15:04:05.000"

// Notef adds a line to the story that a failed run prints, and to its log.
func (c *Cluster) Notef(format string, args ...any) {
	line := fmt.Sprintf("%s ### %s\n", time.Now().UTC().Format(clockFormat), fmt.Sprintf(format, args...))
	fmt.Print(line)
	_, _ = c.log.WriteString(line) // the story has it too
}

// Fatalf fails the run and prints the cluster's status. It does not return. Any goroutine may call it.
func (c *Cluster) Fatalf(format string, args ...any) {
	if !c.failed.Swap(true) {
		c.Notef("FAILED: "+format, args...)
		if c.Admin != nil {
			if v, err := c.Status(); err == nil {
				v.Print(&terminal.Output{Writer: os.Stdout}, true)
			}
		}
		virtual.Exit(false)
	}
	select {}
}

// Must calls Fatalf if err is not nil.
func (c *Cluster) Must(err error) {
	if err != nil {
		c.Fatalf("%v\n%s", err, debug.Stack())
	}
}

// end is deferred around the script, and ends the process.
func (c *Cluster) end() {
	if cause := recover(); cause != nil {
		c.Fatalf("panic: %v\n%s", cause, debug.Stack())
	}
	if c.t.Failed() || c.failed.Load() {
		c.Fatalf("see the test's errors above")
	}
	if !*verbose {
		c.Must(os.Remove(c.log.Name()))
	}
	virtual.Exit(true)
}

// processLog writes the messages of a process to the cluster's log, until the process is killed.
type processLog struct {
	node    *Node
	process *process
}

func (l processLog) logger() *slog.Logger {
	options := &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}
	if *verbose {
		options.Level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(l, options))
}

func (l processLog) Write(line []byte) (_ int, err error) {
	if !l.process.dead.Load() {
		_, err = fmt.Fprintf(l.node.c.log, "%s %s %s", time.Now().UTC().Format(clockFormat), l.node, line)
	}
	return len(line), err
}
