package replica_test

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/memnet"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/sharding"
)

const (
	// simWaitLimit is how long tests wait for what must happen, in virtual time: several elections.
	simWaitLimit = 30 * time.Second
	// simMoment is enough for a few round trips, and less than any timeout.
	simMoment = 10 * time.Millisecond
)

// probedCluster is a nodesim.Cluster that begins with one shard and one bucket. Scripts can reach its
// replicas, and decide when some of the nodes' own work happens (simprobe_test.go).
type probedCluster struct {
	sim *nodesim.Cluster
	t   *testing.T

	balancing   atomic.Bool  // leaders move to where the map wants them
	stepsHeld   atomic.Bool  // the controller takes no steps of splits and moves
	repairsHeld atomic.Bool  // no node helps another with a repair
	bulkBytes   atomic.Int64 // how much of a snapshot a connection carries before it breaks; 0: all

	reached   func(n *probedNode, step string)      // called at each step of a split or repair
	verifying func(sharding.NodeID, sharding.Shard) // if set, called before a node verifies a replica for another
	sending   atomic.Pointer[func(*probedNode)]     // if set, called before a node sends Raft's messages

	mu     sync.Mutex // guards the fields below
	nodes  map[sharding.NodeID]*probedNode
	heals  map[sharding.NodeID]func() // ends the partition of each disconnected node
	newest *sharding.Map
}

// probedNode is one process of a node.
type probedNode struct {
	c       *probedCluster
	host    *nodesim.Node
	id      sharding.NodeID
	set     *replica.Set
	peers   *peer.Nodes
	down    atomic.Bool   // the process has been killed
	full    atomic.Bool   // its data shards refuse entries and snapshots
	refused atomic.Uint32 // the same for one data shard; 0: none

	answerDelay atomic.Int64 // how many nanoseconds Raft's messages from this node are late
	copiesHang  atomic.Bool  // it never answers a request for a copy
}

// inSim runs a test on three nodes.
func inSim(t *testing.T, test func(t *testing.T, c *probedCluster)) {
	t.Helper()
	inSimWith(t, nodesim.Config{}, test)
}

func inSimWith(t *testing.T, cfg nodesim.Config, test func(t *testing.T, c *probedCluster)) {
	t.Helper()
	testkit.SkipIfShort(t)
	cfg.Shards, cfg.Stopped = 1, true
	nodesim.Run(t, cfg, func(t *testing.T, sim *nodesim.Cluster) {
		c := &probedCluster{
			sim: sim, t: t, reached: func(*probedNode, string) {},
			nodes: make(map[sharding.NodeID]*probedNode), heals: make(map[sharding.NodeID]func()),
		}
		for _, host := range sim.Nodes() {
			c.start(host)
		}
		sim.Connect()
		testkit.Must(t, sim.Admin.CreateBucket(t.Context(), firstBucket))
		c.spreadMap()
		sim.AwaitHealthy()
		time.Sleep(time.Second) // until the nodes have acted on the first map
		c.leader(parentShard)
		test(t, c)
	})
}

// start starts a process.
func (c *probedCluster) start(host *nodesim.Node) *probedNode {
	n := &probedNode{c: c, host: host, id: host.ID()}
	host.Probe = n.probe
	host.Start()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[n.id] = n
	return n
}

// kill ends the process. Its own goroutines may call that.
func (n *probedNode) kill() {
	if !n.down.Swap(true) {
		n.host.Kill()
	}
}

// crash kills nodes at the same moment, and starts them again. Their stores lose all that was not flushed.
func (c *probedCluster) crash(nodes ...*probedNode) {
	for _, n := range nodes {
		n.kill()
	}
	time.Sleep(time.Millisecond) // another goroutine may still be killing one
	for _, n := range nodes {
		c.start(n.host)
	}
	time.Sleep(simMoment)
}

// replace restarts a node with an empty disk. It then asks the cluster to accept that.
func (c *probedCluster) replace(lost *probedNode) *probedNode {
	lost.kill()
	time.Sleep(time.Millisecond) // as in crash
	lost.host.Disk.Wipe()
	lost.host.Config.AutoReplace = true
	return c.start(lost.host)
}

// revive connects a node, and restarts it if it was killed.
func (c *probedCluster) revive(n *probedNode) {
	c.connect(n, true)
	if n.down.Load() {
		c.crash(n)
	}
}

// node returns a node's latest process.
func (c *probedCluster) node(id sharding.NodeID) *probedNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

func (c *probedCluster) all() (nodes []*probedNode) {
	for _, host := range c.sim.Nodes() {
		nodes = append(nodes, c.node(host.ID()))
	}
	return nodes
}

// connect connects a node with the others, or disconnects it.
func (c *probedCluster) connect(n *probedNode, connected bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch heal := c.heals[n.id]; {
	case connected && heal != nil:
		heal()
		delete(c.heals, n.id)
	case !connected && heal == nil:
		c.heals[n.id] = c.sim.Partition(n.host)
	}
}

// connected reports whether a node can reach the others.
func (c *probedCluster) connected(id sharding.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heals[id] == nil
}

// delay adds a latency to all messages between nodes.
func (c *probedCluster) delay(latency time.Duration) {
	for _, host := range c.sim.Nodes() {
		host.SlowDown(memnet.Slowdown{Delay: latency / 2})
	}
}

// eventually waits until ok returns "". Unlike nodesim's Await, it notices that at once.
func (c *probedCluster) eventually(ok func() string) {
	c.t.Helper()
	began := time.Now()
	for missing := ok(); missing != ""; missing = ok() {
		if time.Since(began) > simWaitLimit {
			c.t.Fatalf("after %v: %s\n%s", simWaitLimit, missing, c.describe())
		}
		time.Sleep(simMoment / 2)
	}
}

// describe returns the status of all replicas.
func (c *probedCluster) describe() (text string) {
	for _, n := range c.all() {
		for _, shard := range slices.Sorted(maps.Keys(n.set.All())) {
			r := n.set.Get(shard)
			s := r.Status()
			text += fmt.Sprintf("%s, shard %d: %s %s in term %d, joining: %t, voters %s; snapshot %d, applied %d, committed %d, last %d\n",
				r.Server(), shard, s.Role, s.Reason, s.Term, r.MustCatchUp(), r.Voters(), s.Snapshot, s.Applied, s.Commit, s.Last)
		}
	}
	return text
}

// leader waits for the leader of a shard.
func (c *probedCluster) leader(s sharding.Shard) (leader *replica.Replica) {
	c.t.Helper()
	c.eventually(func() string {
		leader = c.leaderNow(s)
		if leader != nil {
			return ""
		}
		return fmt.Sprintf("shard %d has no leader", s)
	})
	return leader
}

// leaderNow returns the leader of a shard, or nil.
func (c *probedCluster) leaderNow(s sharding.Shard) *replica.Replica {
	for _, n := range c.all() {
		if r := n.leads(s); r != nil {
			return r
		}
	}
	return nil
}

// leads returns the node's replica of a shard if it leads and can be reached.
func (n *probedNode) leads(s sharding.Shard) *replica.Replica {
	if r := n.set.Get(s); r != nil && !n.down.Load() && n.c.connected(n.id) && r.Established() {
		return r
	}
	return nil
}

// opened waits until the node has a replica of a shard. After a crash, it may need the map first.
func (n *probedNode) opened(s sharding.Shard) (r *replica.Replica) {
	n.c.t.Helper()
	n.c.eventually(func() string {
		r = n.set.Get(s)
		if r == nil {
			return fmt.Sprintf("%s has no replica of shard %d", n.id, s)
		}
		return ""
	})
	return r
}

func (n *probedNode) parent() *replica.Replica { return n.opened(parentShard) }
func (n *probedNode) server() raft.ServerID    { return n.peers.Self().Server }
