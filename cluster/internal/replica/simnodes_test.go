package replica

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/raftnet"
)

// simCluster has nodes with real logs, stores and Raft groups, in virtual time. Only the network between
// them is simulated: messages arrive in order, or not at all.
type simCluster struct {
	votesOnly func(*sharding.Group, sharding.NodeID) bool // if set, nodes start with OpenPassive

	t       testing.TB
	root    string        // has the data directories
	gather  time.Duration // see raftlog.Config
	pace    time.Duration // the longest pause between two writes of a client
	first   *datadir.Founding
	version int                          // format version; 0: the newest
	m       atomic.Pointer[sharding.Map] // the newest map
	latency atomic.Int64                 // delay of Raft's messages, in nanoseconds; it must never decrease
	delayed atomic.Int64                 // number of messages that were sent with a latency

	workBytes int64        // work memory of stores opened from now on; it limits the size of their tables
	bulkBytes atomic.Int64 // how much of a snapshot a connection carries before it breaks; 0: all

	verifying func(sharding.NodeID, sharding.Shard) // if set, called before a node verifies a replica

	mu    sync.Mutex // guards the fields below
	nodes map[sharding.NodeID]*simNode
	cut   map[sharding.NodeID]bool // nodes without a network
	busy  sync.WaitGroup           // goroutines that deliver snapshots and delayed messages

	// reached is called when a node reaches a step of a split. The tests replace it before they begin one.
	reached func(n *simNode, step string)
}

// simWaitLimit is how long tests wait for what must happen, in virtual time: several elections.
const simWaitLimit = 30 * time.Second

// simNode is a process and its data directory.
type simNode struct {
	c       *simCluster
	self    sharding.Node
	dir     string
	seen    atomic.Pointer[sharding.Map] // the map that the node knows
	down    atomic.Bool                  // the process is gone, as far as the others can tell
	full    atomic.Bool                  // its replicas refuse entries and snapshots
	refused atomic.Uint32                // the same for one data shard; 0: none
	gone    chan struct{}                // closed once the process counts as killed
	set     *Set
	closers []func() error
}

// inSim runs a test on three nodes with one shard, once it has a leader.
func inSim(t *testing.T, test func(t *testing.T, c *simCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 3)
		defer c.stop()
		c.leader(1)
		test(t, c)
	})
}

// newSimCluster founds a cluster with one shard, for virtual time. Its files are in memory if the system has
// a directory for that: syncs would take most of the time, and nothing depends on them.
func newSimCluster(t testing.TB, nodes int) *simCluster {
	t.Helper()
	root, err := os.MkdirTemp("/dev/shm", "manykv-sim-")
	if err != nil {
		root = t.TempDir()
	}
	t.Cleanup(func() { testkit.Must(t, os.RemoveAll(root)) })
	return foundSimCluster(t, nodes, root, -1) // a commit that gathers would spin, since virtual time stands still
}

func foundSimCluster(t testing.TB, nodes int, root string, gather time.Duration) *simCluster {
	t.Helper()
	c := &simCluster{
		t: t, root: root, gather: gather, pace: 40 * time.Millisecond, first: &datadir.Founding{Cluster: 1, Shards: 1, Replicas: 3},
		nodes: make(map[sharding.NodeID]*simNode), cut: make(map[sharding.NodeID]bool), reached: func(*simNode, string) {},
	}
	for i := range nodes {
		id := fmt.Sprint("n", i+1)
		c.first.Nodes = append(c.first.Nodes, sharding.Node{ID: sharding.NodeID(id), Storage: uint64(i + 1), Addr: id + ":1"})
	}
	m, err := c.first.FirstMap()
	testkit.Must(t, err)
	c.m.Store(m)
	for _, node := range c.first.Nodes {
		c.start(node)
	}
	return c
}

// start starts a process with an empty data directory.
func (c *simCluster) start(self sharding.Node) *simNode {
	c.t.Helper()
	return c.startWith(self, c.newDir(), c.m.Load())
}

func (c *simCluster) newDir() string {
	c.t.Helper()
	dir, err := os.MkdirTemp(c.root, "")
	testkit.Must(c.t, err)
	return dir
}

// startWith starts a process that knows a map, which may be outdated.
func (c *simCluster) startWith(self sharding.Node, dir string, m *sharding.Map) *simNode {
	c.t.Helper()
	n := &simNode{c: c, self: self, dir: dir, gone: make(chan struct{})}
	n.seen.Store(m)
	fatal := func(err error) {
		if !n.down.Load() {
			c.t.Errorf("%s: %v", self.ID, err)
		}
	}
	logs, err := raftlog.Open(raftlog.Config{Dir: dir, Gather: c.gather, JournalBytes: 8 << 20, Fatal: fatal})
	testkit.Must(c.t, err)
	n.closers = append(n.closers, logs.Close)
	votes, err := raftlog.OpenVotes(raftlog.VotesConfig{Path: filepath.Join(dir, datadir.VotesFile), Fatal: fatal})
	testkit.Must(c.t, err)
	n.closers = append(n.closers, votes.Close)
	store, err := fsm.Open(fsm.Config{Dir: filepath.Join(dir, datadir.StoreDir), Fatal: fatal, WorkBytes: c.workBytes})
	testkit.Must(c.t, err)
	n.closers = append(n.closers, store.Close)
	catalogue, err := store.Catalogue()
	testkit.Must(c.t, err)
	confirmer := readindex.New(datadir.ServerOf(self), n.ask)
	n.closers = append(n.closers, func() error { confirmer.Close(); return nil })
	n.set, err = NewSet(Config{
		Catalogue: catalogue, Store: store, Logs: logs, Votes: votes, JournalBytes: 8 << 20, Writes: &memory.Budget{MaxBytes: 1 << 30},
		Net:   raftnet.Config{Self: raft.ServerAddress(datadir.ServerOf(self)), Sender: n, DialBulk: n.DialBulk, Refuses: n.refuses},
		Peers: n, Confirmer: confirmer, Founded: func() *datadir.Founding { return c.first }, MetaApplied: func() {},
		FormatVersion: func() int { return cmp.Or(c.version, kv.NewestVersion) },
		Supports:      func(version int) error { return supports(cmp.Or(c.version, kv.NewestVersion), version) },
		Fatal:         fatal, Logger: slog.New(slog.DiscardHandler), reached: func(step string) { c.reached(n, step) },
	})
	testkit.Must(c.t, err)
	n.closers = append(n.closers, n.set.Close)
	c.mu.Lock()
	c.nodes[self.ID] = n
	c.mu.Unlock()
	apart(func() { // the node may stop here
		open := n.set.OpenPlaced
		if c.votesOnly != nil {
			open = func(m *sharding.Map) error { return n.set.OpenPassive(m, c.votesOnly) }
		}
		if err := errors.Join(n.set.ReplaySplits(), n.set.OpenMeta(m), open(n.seen.Load())); err != nil {
			c.t.Error(err)
		}
	})
	return n
}

func supports(cluster, version int) error {
	if version > cluster {
		return kv.ErrInvalid
	}
	return nil
}

// stop ends the process and its goroutines.
func (n *simNode) stop() {
	for i := len(n.closers) - 1; i >= 0; i-- {
		if err := n.closers[i](); err != nil && !n.down.Load() {
			n.c.t.Errorf("%s: %v", n.self.ID, err)
		}
	}
}

func (c *simCluster) stop() {
	for _, n := range c.all() {
		n.stop()
	}
	c.busy.Wait()
}

func (c *simCluster) all() (nodes []*simNode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, node := range c.first.Nodes {
		if n := c.nodes[node.ID]; n != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// crash cuts the power of nodes, and starts them again with what was on their disks: the store has lost all that
// was not flushed.
func (c *simCluster) crash(nodes ...*simNode) {
	c.t.Helper()
	for _, n := range nodes {
		n.down.Store(true)
	}
	synctest.Wait() // nothing is being written now
	dirs := make([]string, len(nodes))
	for i, n := range nodes {
		dirs[i] = c.newDir()
		testkit.Must(c.t, os.CopyFS(dirs[i], os.DirFS(n.dir)))
	}
	for i, n := range nodes {
		c.halt(n)
		c.startWith(n.self, dirs[i], n.seen.Load())
	}
}

// halt ends a process that nobody can reach any more.
func (c *simCluster) halt(n *simNode) {
	n.down.Store(true)
	close(n.gone)
	n.stop()
	testkit.Must(c.t, os.RemoveAll(n.dir))
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.nodes, n.self.ID)
}

// eventually waits, in virtual time, until ok returns "".
func (c *simCluster) eventually(ok func() string) {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		missing := ok()
		if missing == "" {
			return
		}
		if time.Since(began) > simWaitLimit {
			c.t.Fatalf("after %v: %s\n%s", simWaitLimit, missing, c.describe())
		}
	}
}

// describe returns the status of all replicas.
func (c *simCluster) describe() (text string) {
	for _, n := range c.all() {
		for _, shard := range slices.Sorted(maps.Keys(n.set.All())) {
			r := n.set.Get(shard)
			s := r.Status()
			text += fmt.Sprintf("%s, shard %d: %s %s in term %d, newcomer: %t, voters %s; snapshot %d, applied %d, committed %d, last %d\n",
				r.self, shard, s.Role, s.Reason, s.Term, r.condition().newcomer, r.Voters(), s.Snapshot, s.Applied, s.Commit, s.Last)
		}
	}
	return text
}

// leader waits for the leader of a shard.
func (c *simCluster) leader(s sharding.Shard) (leader *Replica) {
	c.t.Helper()
	c.eventually(func() string {
		for _, n := range c.all() {
			leader = n.leads(s)
			if leader != nil {
				return ""
			}
		}
		return fmt.Sprintf("shard %d has no leader", s)
	})
	return leader
}

// leads returns the node's replica of a shard if it leads and can be reached.
func (n *simNode) leads(s sharding.Shard) *Replica {
	r := n.set.Get(s)
	if r == nil || n.down.Load() || !n.c.connected(n) {
		return nil
	}
	if group := r.raft.Load(); group == nil || group.State() != raft.Leader || !r.announced(group) {
		return nil
	}
	return r
}

// connect connects a node with the others, or disconnects it.
func (c *simCluster) connect(n *simNode, connected bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut[n.self.ID] = !connected
}

// connected reports whether a node can reach the others.
func (c *simCluster) connected(n *simNode) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.cut[n.self.ID]
}

// node returns a node that runs.
func (c *simCluster) node(id sharding.NodeID) *simNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}
