package raftnet

import (
	"encoding/gob"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// commitTimeout is Raft's CommitTimeout in the cluster.
const commitTimeout = 50 * time.Millisecond

// trailingLogs is how many entries Raft keeps before a snapshot: so few that a follower that was
// away needs the snapshot.
const trailingLogs = 4

// cluster runs the real Raft for every shard on every node.
type cluster struct {
	*network
	t        *testing.T
	nodes    []string
	shards   uint32
	replicas map[string][]*replica
	wrap     func(node string, g *Group) raft.Transport            // returns Raft's transport; nil: the group itself
	store    func(node string, r *replica, g *Group) raft.LogStore // returns Raft's log; nil: replica.logs
	applied  int                                                   // commands of every shard, by apply
}

// replica is one raft.Raft and what survives its restart.
type replica struct {
	raft    *raft.Raft
	current atomic.Pointer[raft.Raft] // the same, for other goroutines; nil while it is opened
	fsm     *commandList
	logs    *raft.InmemStore
	snaps   *snapshotStore
	config  *raft.Config
}

// commandList is a state machine that stores each command once, since a proposal whose leader was lost
// is retried.
type commandList struct {
	mu       sync.Mutex
	commands []string
	seen     map[string]bool
	applied  atomic.Uint64 // index of the last entry
	pause    atomic.Int64  // nanoseconds that each entry takes
}

func (j *commandList) ApplyBatch(logs []*raft.Log) []any {
	time.Sleep(time.Duration(j.pause.Load() * int64(len(logs))))
	for _, l := range logs {
		if l.Type == raft.LogCommand {
			j.Apply(l)
		}
	}
	j.applied.Store(logs[len(logs)-1].Index)
	return make([]any, len(logs))
}

func (j *commandList) Apply(l *raft.Log) any {
	j.mu.Lock()
	defer j.mu.Unlock()
	if command := string(l.Data); !j.seen[command] {
		j.seen[command] = true
		j.commands = append(j.commands, command)
	}
	return nil
}

func (j *commandList) all() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.commands)
}

func (j *commandList) Snapshot() (raft.FSMSnapshot, error) { return page(j.all()), nil }

func (j *commandList) Restore(r io.ReadCloser) error {
	var commands []string
	if err := gob.NewDecoder(r).Decode(&commands); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.commands, j.seen = commands, make(map[string]bool)
	for _, command := range commands {
		j.seen[command] = true
	}
	return r.Close()
}

// page is the content of a commandList when its snapshot was taken.
type page []string

func (p page) Persist(sink raft.SnapshotSink) error {
	if err := gob.NewEncoder(sink).Encode([]string(p)); err != nil {
		return err
	}
	return sink.Close()
}

func (p page) Release() {}

// snapshotStore keeps the last snapshot. Like a store that writes its state while reading it, it does not
// know the snapshot's length. The next faults times that the snapshot is read, it fails
// before its end.
type snapshotStore struct {
	*raft.InmemSnapshotStore
	faults atomic.Int32
}

func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.InmemSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	unmeasured := *meta
	unmeasured.Size = 0
	return &unmeasured, io.NopCloser(io.MultiReader(io.LimitReader(r, meta.Size/2), snapshotFault{s}, r)), nil
}

// snapshotFault is an empty part of a snapshot, unless it fails.
type snapshotFault struct{ store *snapshotStore }

func (f snapshotFault) Read([]byte) (int, error) {
	if f.store.faults.Add(-1) >= 0 {
		return 0, io.ErrUnexpectedEOF
	}
	return 0, io.EOF
}

// failingReader is a snapshot that cannot be read any further.
type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }

// inCluster runs a test on three nodes in virtual time, once every shard has a
// leader. Nodes in late are opened by the test.
func inCluster(t *testing.T, shards uint32, late []string, test func(t *testing.T, c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{
			network: newNetwork(), t: t, nodes: []string{"n1", "n2", "n3"}, shards: shards,
			replicas: make(map[string][]*replica),
		}
		c.run(late, test)
	})
}

func (c *cluster) run(late []string, test func(t *testing.T, c *cluster)) {
	for _, node := range c.nodes {
		if !slices.Contains(late, node) {
			c.start(node, c.open(c.t, node).Group)
		}
	}
	defer c.stop()
	c.await("every shard has a leader", func() bool {
		for shard := range c.shards {
			if c.leader(shard) == nil {
				return false
			}
		}
		return true
	})
	test(c.t, c)
}

// start bootstraps all replicas of a node.
func (c *cluster) start(node string, group func(uint32) *Group) {
	var servers []raft.Server
	for _, n := range c.nodes {
		servers = append(servers, raft.Server{ID: raft.ServerID(server(n)), Address: server(n)})
	}
	for shard := range c.shards {
		r := &replica{
			logs: raft.NewInmemStore(), snaps: &snapshotStore{InmemSnapshotStore: raft.NewInmemSnapshotStore()},
			config: raft.DefaultConfig(),
		}
		r.config.LocalID = raft.ServerID(server(node))
		r.config.CommitTimeout = commitTimeout
		r.config.TrailingLogs = trailingLogs
		r.config.NoLegacyTelemetry = true
		r.config.LogOutput = io.Discard
		g := group(shard)
		g.Configure(r.config)
		err := raft.BootstrapCluster(r.config, r.logs, r.logs, r.snaps, g, raft.Configuration{Servers: servers})
		if err != nil {
			c.t.Fatal(err)
		}
		c.replicas[node] = append(c.replicas[node], r)
		c.boot(node, r, g)
	}
}

// boot starts the Raft instance of a replica from the contents of its stores.
func (c *cluster) boot(node string, r *replica, g *Group) {
	var trans raft.Transport = g
	if c.wrap != nil {
		trans = c.wrap(node, g)
	}
	r.fsm = &commandList{seen: make(map[string]bool)}
	r.current.Store(nil)
	var logs raft.LogStore = r.logs
	if c.store != nil {
		logs = c.store(node, r, g)
	}
	var err error
	if r.raft, err = raft.NewRaft(r.config, g.Paced(r.fsm), logs, r.logs, r.snaps, trans); err != nil {
		c.t.Fatal(err)
	}
	if c.wrap == nil { // a wrapper counts the entries in Raft's requests
		bind(g, r.raft, logs)
	}
	r.current.Store(r.raft)
}

// durableVotes stands for a stable store that holds nothing back.
type durableVotes struct{}

func (durableVotes) Hold()       {}
func (durableVotes) Sync() error { return nil }

func bind(g *Group, r *raft.Raft, log raft.LogStore) {
	g.Bind(r, log, durableVotes{}, func() []string { return nil })
}

// stop shuts everything down; Raft closes the groups.
func (c *cluster) stop() {
	for _, replicas := range c.replicas {
		for _, r := range replicas {
			if err := r.raft.Shutdown().Error(); err != nil {
				c.t.Error(err)
			}
		}
	}
	for node, n := range c.nets {
		n.mu.RLock()
		open := len(n.groups)
		n.mu.RUnlock()
		if open != 0 {
			c.t.Errorf("%s: %d groups are open after shutdown, want none", node, open)
		}
		if err := n.Close(); err != nil {
			c.t.Error(err)
		}
	}
}

// leader returns the leader of a shard that has a majority, or nil.
func (c *cluster) leader(shard uint32) *raft.Raft {
	var leader *raft.Raft
	for _, replicas := range c.replicas {
		r := replicas[shard].current.Load()
		if r != nil && r.State() == raft.Leader && (leader == nil || r.CurrentTerm() > leader.CurrentTerm()) {
			leader = r
		}
	}
	return leader
}

// await is testkit.Await, and returns how long it has waited.
func (c *cluster) await(what string, ok func() bool) time.Duration {
	c.t.Helper()
	start := time.Now()
	testkit.Await(c.t, what, ok)
	return time.Since(start)
}

// apply proposes the next count commands of every shard and waits until they
// are committed.
func (c *cluster) apply(count int) {
	c.t.Helper()
	for shard := range c.shards {
		var commands [][]byte
		for i := range count {
			commands = append(commands, fmt.Appendf(nil, "%d/%d", shard, c.applied+i))
		}
		c.propose(shard, commands)
	}
	c.applied += count
}

// propose makes all proposals concurrently, and retries those that failed.
func (c *cluster) propose(shard uint32, commands [][]byte) {
	c.t.Helper()
	c.await("all proposals are committed", func() bool {
		leader := c.leader(shard)
		if leader == nil {
			return false
		}
		var futures []raft.ApplyFuture
		for _, command := range commands {
			futures = append(futures, leader.Apply(command, 0))
		}
		var failed [][]byte
		for i, f := range futures {
			if f.Error() != nil {
				failed = append(failed, commands[i])
			}
		}
		commands = failed
		return len(failed) == 0
	})
}

// settled reports whether all commandLists of a shard are equal and have want
// commands.
func (c *cluster) settled(shard uint32, want int) bool {
	first := c.replicas["n1"][shard].fsm.all()
	for _, replicas := range c.replicas {
		if !slices.Equal(replicas[shard].fsm.all(), first) {
			return false
		}
	}
	return len(first) == want
}

func (c *cluster) allSettled(want int) bool {
	for shard := range c.shards {
		if !c.settled(shard, want) {
			return false
		}
	}
	return true
}
