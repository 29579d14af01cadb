package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// testCluster is a cluster as seen by the leader of its meta group: a catalogue on disk, and nodes
// and shards that answer calls at once.
type testCluster struct {
	t          *testing.T
	catalogue  *fsm.Catalogue
	dir        *datadir.Dir // n1's data directory
	first      *sharding.Map
	allowed    int           // the setting cluster_version of n1
	autoSplit  bool          // its setting auto_split
	commitTime time.Duration // how long a proposal to the meta group takes

	mu         sync.Mutex
	running    *Controller
	term       int  // number of calls to leaders of shards until this node no longer leads the meta group
	dropping   bool // the replica of the meta group is dropped when it has confirmed a read
	dropped    bool
	applied    uint64
	nodes      map[sharding.NodeID]*testNode
	joining    map[string]*testNode // by address
	leaderless sharding.Shard
	busy       bool // all shards have too many sessions to split
	steps      map[sharding.Shard]int
	rafts      map[sharding.Shard][]sharding.NodeID // the shards' own configurations
	unsplit    string                               // why a shard that splits has to wait
	drops      map[sharding.Shard]int               // buckets that each shard has dropped
	bytes      func(sharding.Range) uint64          // the size of a shard; nil: all are empty
	waits      func(*sharding.Group) bool           // whether a leader cannot reconfigure its group; may be nil
	maxMoves   int                                  // that were in progress at the same time
}

// testNode is a node. Its version is the newest one that it has recorded.
type testNode struct {
	sharding.Node
	silent    bool
	slow      bool          // never catches up
	meeting   chan struct{} // if not nil, the node says hello only when this is closed
	allowed   int           // its setting cluster_version
	autoSplit string
	version   int
	disk      coordinator.DiskStatus
	crashes   int    // the length of its crash loop
	restarted bool   // whether it has just restarted
	damaged   bool   // whether all its replicas are damaged
	failing   string // why its disk counts as failing
	fills     bool   // whether the replicas that the node gains reduce the room on its disk
}

// startCluster prepares the founding of a cluster of n nodes.
func startCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	store, err := fsm.Open(fsm.Config{Dir: t.TempDir(), Fatal: func(err error) { t.Error(err) }})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	c := &testCluster{
		t: t, term: math.MaxInt, leaderless: math.MaxUint32, nodes: make(map[sharding.NodeID]*testNode), joining: make(map[string]*testNode),
		steps: make(map[sharding.Shard]int), rafts: make(map[sharding.Shard][]sharding.NodeID), drops: make(map[sharding.Shard]int),
		allowed: codec.NewestVersion,
	}
	c.catalogue, err = store.Catalogue()
	testkit.Must(t, err)
	c.dir, err = datadir.Open(t.TempDir(), "n1")
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.dir.Close()) })
	var nodes []sharding.Node
	for i := range n {
		node := c.newNode(i + 1)
		c.nodes[node.ID] = node
		nodes = append(nodes, node.Node)
	}
	slices.SortFunc(nodes, func(a, b sharding.Node) int { return cmp.Compare(a.ID, b.ID) })
	c.first, err = sharding.Found(1, nodes, 0, 0)
	testkit.Must(t, err)
	for s := range sharding.Shard(len(c.first.Groups) + 1) {
		c.rafts[s] = slices.Sorted(slices.Values(c.first.Group(s).Replicas))
	}
	return c
}

// newNode returns a node that is not in a cluster.
func (c *testCluster) newNode(i int) *testNode {
	node := &testNode{ID: sharding.NodeID(fmt.Sprintf("n%d", i)), Storage: uint64(i), Addr: fmt.Sprintf("n%d:7700", i), version: codec.OldestVersion}
	c.joining[node.Addr] = node
	return node
}

// config returns the configuration of a controller on n1.
func (c *testCluster) config() Config {
	return Config{
		Self: "n1", Catalogue: c.catalogue, Replicas: c, Leadership: c, Peers: c, Gossip: c, Network: c, Processes: c, Disks: c, Member: c,
		Dir: c.dir, AllowedVersion: c.allowed, AutoSplit: c.autoSplit, Logger: slog.New(slog.DiscardHandler),
	}
}

// run starts a controller on n1. It returns a function that stops it.
func (c *testCluster) run() (_ *Controller, stop func()) { return c.runWith(c.config()) }

func (c *testCluster) runWith(cfg Config) (_ *Controller, stop func()) {
	made := new(Controller).Init(cfg)
	c.set(func() { c.running = made })
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- made.Run(ctx, c.first) }()
	return made, func() {
		cancel()
		if err := <-ended; err != nil {
			c.t.Errorf("the controller ended: %v", err)
		}
	}
}

// The replica of the meta group.

func (c *testCluster) Leads() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.term > 0
}

func (c *testCluster) Meta() Replica {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dropped {
		return nil
	}
	return c
}

func (c *testCluster) HearsMetaLeader() bool { return true }
func (c *testCluster) Stopping() bool        { return false }

// fixedReplica stands in for testCluster as the replica of the meta group.
type fixedReplica struct{ meta Replica }

func (f fixedReplica) Meta() Replica       { return f.meta }
func (fixedReplica) HearsMetaLeader() bool { return true }

func (c *testCluster) Confirmed(context.Context) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropped = c.dropping
	return c.applied, nil
}

func (c *testCluster) Propose(_ context.Context, commands [][]byte) ([]wire.Result, error) {
	defer time.Sleep(c.commitTime) // others can see the result before the caller does
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term <= 0 {
		return nil, nil
	}
	results := make([]wire.Result, len(commands))
	for i, command := range commands {
		c.applied++
		r := c.catalogue.Apply([]fsm.Entry{{Index: c.applied, Term: 1, Command: command}})[0]
		results[i] = wire.Result{Outcome: kv.OutcomeApplied, Value: r.Value}
		if r.Err == nil && codec.KindOf(command) == codec.KindRise && c.catalogue.Version() > codec.OldestVersion {
			c.checkNoted()
		}
		if m := c.catalogue.Map(); m != nil {
			c.maxMoves = max(c.maxMoves, len(m.Moves()))
		}
		if r.Err != nil {
			results[i] = wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeOf(r.Err), Detail: r.Err.Error(), Value: r.Value}
		}
	}
	return results, nil
}

// checkNoted checks that an upgrade was committed only after all nodes had recorded the version.
// The caller holds mu.
func (c *testCluster) checkNoted() {
	c.nodes["n1"].version = c.dir.Identity().Version
	for _, node := range c.catalogue.Map().Nodes {
		if got := c.nodes[node.ID].version; got < c.catalogue.Version() {
			c.t.Errorf("version %d was committed, but %s has noted %d", c.catalogue.Version(), node.ID, got)
		}
	}
}

// The other nodes.

func (c *testCluster) Map() *sharding.Map                    { return c.catalogue.Map() }
func (c *testCluster) Leader(sharding.Shard) sharding.NodeID { return "n2" }
func (c *testCluster) NotLeader(sharding.Shard) peer.Reply   { return peer.Reply{Text: "n3"} }

func (c *testCluster) Alive(id sharding.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.nodes[id].silent
}

func (*testCluster) Patience(limit time.Duration) time.Duration { return limit }

func (c *testCluster) Connected(id sharding.NodeID) bool { return c.Alive(id) }
func (c *testCluster) RequirePeers(int) error            { return nil }

func (c *testCluster) MapEpoch(id sharding.NodeID) (epoch uint64, alive bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	member, _ := c.catalogue.Map().Node(id)
	return 1, member.Storage == c.nodes[id].Storage
}

func (c *testCluster) Accepted(server raft.ServerID) datadir.Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return datadir.Process{ID: uint64(c.nodes[datadir.NodeOf(server)].crashes)}
}

func (c *testCluster) Exhausted(id sharding.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id] != nil && c.nodes[id].disk.State == coordinator.DiskExhausted
}

func (c *testCluster) JoinableNode(_ context.Context, addr string) (sharding.Node, error) {
	node := c.joining[addr]
	if node == nil {
		return sharding.Node{}, fmt.Errorf("%w: no node at %s", kv.ErrInvalid, addr)
	}
	if node.meeting != nil {
		<-node.meeting
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[node.ID] = node
	return node.Node, nil
}

func (c *testCluster) Call(_ context.Context, id sharding.NodeID, method byte, request []byte) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	node := c.nodes[id]
	switch {
	case method == peer.MethodNoteVersion && id == "n1":
		return nil, c.running.ServeNoteVersion(request)
	case node.silent:
		return nil, errors.New("no answer")
	case method == wire.MethodStatus:
		disk, stored := c.diskOf(node)
		return json.Marshal(coordinator.NodeStatus{
			Node: id, Cluster: datadir.FormatID(c.first.Cluster), Storage: datadir.FormatID(node.Storage), ClusterVersion: c.catalogue.Version(), NewestVersion: codec.NewestVersion, AllowedVersion: node.allowed,
			AutoSplit: node.autoSplit, Shards: c.replicasOn(id), Disk: disk, StoreBytes: stored,
			Crashes: node.crashes, JustRestarted: node.restarted, DiskFailing: node.failing,
		})
	case method == peer.MethodNoteVersion:
		node.version = int(request[1])
		return nil, nil
	case method == peer.MethodUsersChanged:
		return nil, nil
	}
	return nil, fmt.Errorf("a call of method %d", method)
}

// diskOf returns the state of a node's disk, and the size of its data. The caller holds mu.
func (c *testCluster) diskOf(node *testNode) (disk coordinator.DiskStatus, stored uint64) {
	disk = node.disk
	if !node.fills {
		return disk, 0
	}
	for _, r := range c.replicasOn(node.ID) {
		stored += r.Bytes
		if !c.first.Group(r.Shard).Holds(node.ID) {
			disk.Room -= int64(r.Bytes)
		}
	}
	return disk, stored
}

// replicasOn returns the status of a node's replicas. The caller holds mu.
func (c *testCluster) replicasOn(id sharding.NodeID) (all []coordinator.ShardStatus) {
	m := c.catalogue.Map()
	if m == nil {
		return nil
	}
	for s := range sharding.Shard(len(m.Groups) + 1) {
		g := m.Group(s)
		if !g.Holds(id) {
			continue
		}
		r := coordinator.ShardStatus{Shard: s, First: g.Range.First, LastSlot: g.Range.Last, ManySessions: c.busy, Voters: c.rafts[s]}
		if s != c.leaderless {
			r.Role, r.Leader = "leader", id // any replica can stand in for the leader
		}
		if c.bytes != nil && s != sharding.Meta {
			r.Bytes = c.bytes(g.Range)
		}
		if c.nodes[id].damaged {
			r.Damage = &coordinator.Damage{Cause: "bad table"}
		}
		all = append(all, r)
	}
	return all
}

// CallLeader simulates the leader of a shard. It takes two steps to a new configuration, and drops
// a bucket at once.
func (c *testCluster) CallLeader(_ context.Context, s sharding.Shard, method byte, request []byte) (peer.Reply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.term--
	if s == c.leaderless {
		return peer.Reply{}, fmt.Errorf("shard %d has no leader", s)
	}
	switch method {
	case peer.MethodDrop:
		c.drops[s]++
		return peer.Reply{}, nil
	case peer.MethodSplit:
		return c.split(request), nil
	}
	g := c.catalogue.Map().Group(s)
	if c.waits != nil && c.waits(g) {
		return peer.Reply{Kind: peer.ReplyWait, Text: "waiting"}, nil
	}
	want := slices.Clone(g.Replicas)
	if g.Adding != "" {
		if c.nodes[g.Adding].slow {
			return peer.Reply{Kind: peer.ReplyWait, Text: "waiting for " + string(g.Adding)}, nil
		}
		want = append(want, g.Adding)
	}
	want = slices.DeleteFunc(want, func(id sharding.NodeID) bool { return id == g.Removing })
	slices.Sort(want)
	if slices.Equal(want, c.rafts[s]) {
		return peer.Reply{}, nil
	}
	c.steps[s]++
	if c.steps[s]%2 == 0 {
		c.rafts[s] = want
	}
	return peer.Reply{Kind: peer.ReplyStep, Text: fmt.Sprintf("towards %v", want)}, nil
}

// split simulates the leader of a shard that splits: its child has a leader after two steps.
func (c *testCluster) split(request []byte) peer.Reply {
	s, child, first, err := peer.DecodeSplitRequest(request)
	g := c.catalogue.Map().Group(s)
	switch {
	case err != nil || g.Child != child || g.ChildFirst != first:
		c.t.Errorf("%v: asked to split shard %d off at slot %d: %+v", err, child, first, g)
	case c.unsplit != "":
		return peer.Reply{Kind: peer.ReplyWait, Text: c.unsplit}
	}
	c.steps[child]++
	if c.steps[child] <= 2 {
		return peer.Reply{Kind: peer.ReplyStep, Text: fmt.Sprintf("step %d of shard %d's creation", c.steps[child], child)}
	}
	c.rafts[child] = c.rafts[s]
	return peer.Reply{Text: fmt.Sprint(splitAt)}
}

// splitAt is the index of all splits in their shards' logs.
const splitAt = 1234

// set changes the cluster.
func (c *testCluster) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// placed returns what is left to do: shards to move, or groups that differ from the map.
func (c *testCluster) placed() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.catalogue.Map()
	if m == nil {
		return "no map"
	}
	if g := m.Splitting(); g != nil {
		return fmt.Sprintf("shard %d is splitting", g.Shard)
	}
	if moves := m.Plan(sharding.Situation{}); len(moves) > 0 || m.Moving() != nil {
		return fmt.Sprintf("to do: %v, moving: %+v", moves, m.Moving())
	}
	for s, raft := range maps.All(c.rafts) {
		if want := slices.Sorted(slices.Values(m.Group(s).Replicas)); !slices.Equal(raft, want) {
			return fmt.Sprintf("shard %d is on %v, the map says %v", s, raft, want)
		}
	}
	return ""
}
