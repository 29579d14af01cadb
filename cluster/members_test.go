package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/internal/leadership"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

// join creates and starts another node, which does not found a cluster.
func (c *testCluster) join(name string) int {
	c.t.Helper()
	testkit.Must(c.t, pki.IssueNode(testcluster.Certs(c.Dir), name, nil))
	cfg := c.Configs[0]
	cfg.Name = name
	cfg.DataDir = filepath.Join(c.Dir, name)
	cfg.Listen = testcluster.FreeAddr(c.t)
	cfg.CertFile, cfg.KeyFile = c.cert(name+".crt"), c.cert(name+".key")
	cfg.BootstrapExpect = 0
	i := c.Add(cfg)
	c.Start(i)
	return i
}

// command runs do on the leader of the meta group. If that leader is lost, the outcome may be
// unknown; a refusal by the next leader then means that the command was done, and counts as
// success.
func (c *testCluster) command(do func(ctx context.Context, n *Node) error) {
	c.t.Helper()
	last, unknown := peer.ErrNotLeader, false
	testkit.Eventually(c.t, func() string {
		for _, n := range c.Nodes {
			if n == nil || n.replica(sharding.Meta) == nil || !n.replica(sharding.Meta).Leads() {
				continue
			}
			ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
			defer cancel()
			last = do(ctx, n)
			if last == nil || unknown && !askAgain(last) && !client.NodeMissing(last) {
				return ""
			}
			unknown = unknown || errors.Is(last, kv.ErrUnknown)
		}
		return last.Error()
	})
}

// nodes runs a node operation as if a client had sent it.
func (n *Node) nodes(ctx context.Context, q wire.NodeRequest) error {
	b, err := n.serve(ctx, n.trans.Self(), wire.MethodNodes, q.Append(nil))
	if err != nil {
		return err
	}
	a, err := wire.DecodeNodeAnswer(b)
	if a.Status == wire.StatusNotLeader {
		return peer.ErrNotLeader
	}
	return errors.Join(err, a.Code.Err(a.Detail))
}

func (n *Node) addNode(ctx context.Context, addr string) error {
	return n.nodes(ctx, wire.NodeRequest{Op: wire.NodeAdd, Addr: addr})
}

func (n *Node) replaceNode(ctx context.Context, id sharding.NodeID, addr string) error {
	return n.nodes(ctx, wire.NodeRequest{Op: wire.NodeReplace, Node: id, Addr: addr})
}

func (n *Node) removeNode(ctx context.Context, id sharding.NodeID) error {
	return n.nodes(ctx, wire.NodeRequest{Op: wire.NodeRemove, Node: id})
}

// askAgain reports whether a command failed or has an unknown outcome only because the meta group
// is changing its leader. Clients retry after these errors.
func askAgain(err error) bool {
	return errors.Is(err, peer.ErrNotLeader) || errors.Is(err, kv.ErrUnavailable) || errors.Is(err, kv.ErrUnknown)
}

// placed waits until the map has exactly the given nodes, no shards are left to move, and the Raft
// groups match the map. It returns that map, which some nodes may not have yet.
func (c *testCluster) placed(names ...sharding.NodeID) (m *sharding.Map) {
	c.t.Helper()
	testkit.EventuallyWithin(c.t, longLimit, func() string {
		for _, n := range c.Nodes {
			if n == nil {
				continue
			}
			if mine := n.currentMap(); mine != nil && (m == nil || mine.Epoch > m.Epoch) {
				m = mine
			}
		}
		if g := m.Moving(); g != nil {
			return fmt.Sprintf("shard %d is moving: %+v", g.Shard, *g)
		}
		if moves := m.Plan(sharding.Situation{Zones: c.zones()}); len(moves) > 0 {
			return "still to do: " + moves[0].String()
		}
		var ids []sharding.NodeID
		for _, n := range m.Nodes {
			ids = append(ids, n.ID)
		}
		if !slices.Equal(ids, names) {
			return fmt.Sprintf("the nodes are %v, want %v", ids, names)
		}
		for s := range sharding.Shard(len(m.Groups) + 1) {
			if missing := c.asMapped(m, m.Group(s)); missing != "" {
				return missing
			}
		}
		return ""
	})
	return m
}

// asMapped returns how a group differs from the map, or "".
func (c *testCluster) asMapped(m *sharding.Map, g *sharding.Group) string {
	want := leadership.WantedServers(m, g)
	slices.Sort(want)
	led := false
	for _, n := range c.Nodes {
		if n == nil {
			continue
		}
		r := n.replica(g.Shard)
		if slices.Contains(want, n.self.Server) != (r != nil) {
			return fmt.Sprintf("shard %d on %s: a replica: %v, want %v", g.Shard, n.self.Name, r != nil, r == nil)
		}
		if r == nil {
			continue
		}
		if r.Joining() {
			return fmt.Sprintf("shard %d on %s is joining", g.Shard, n.self.Name)
		}
		if others := r.Status().Nonvoters; len(others) > 0 || !slices.Equal(r.Voters(), want) {
			return fmt.Sprintf("shard %d on %s: %v and without a vote %v, want %v", g.Shard, n.self.Name, r.Voters(), others, want)
		}
		led = led || r.Leads()
	}
	if !led {
		return fmt.Sprintf("shard %d has no leader", g.Shard)
	}
	return ""
}

// writerPause is the pause between two writes of a writer: short enough for steady writes, long
// enough to leave CPU time to others.
const writerPause = 5 * time.Millisecond

// writer sets one pair after the other until it is stopped, and records the acknowledged ones.
type writer struct {
	stop context.CancelFunc
	all  sync.WaitGroup

	mu    sync.Mutex
	acked []kv.Pair
	err   error
}

// write starts a writer for a bucket.
func write(t *testing.T, b *client.Bucket) *writer {
	ctx, stop := context.WithCancel(t.Context())
	w := &writer{stop: stop}
	w.all.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			time.Sleep(writerPause)
			pair := kv.Pair{Key: fmt.Sprintf("written-%06d", i), Value: fmt.Appendf(nil, "value %d", i)}
			call, cancel := context.WithTimeout(context.Background(), testkit.Limit)
			err := b.Set(call, pair.Key, pair.Value)
			cancel()
			w.mu.Lock()
			if err == nil {
				w.acked = append(w.acked, pair)
			} else if !errors.Is(err, kv.ErrUnknown) { // in flight when a leader was lost
				w.err = errors.Join(w.err, err)
			}
			w.mu.Unlock()
		}
	})
	return w
}

// end stops the writer and checks that all acknowledged writes can be read.
func (w *writer) end(t *testing.T, b *client.Bucket) {
	t.Helper()
	w.stop()
	w.all.Wait()
	if w.err != nil {
		t.Errorf("writes failed: %v", w.err)
	}
	if len(w.acked) == 0 {
		t.Error("nothing was written")
	}
	for chunk := range slices.Chunk(w.acked, 1000) {
		expect(t, "written meanwhile", b, chunk)
	}
}

func TestNodeJoins(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		before := somePairs(300, "before")
		testkit.Must(t, b.SetMany(t.Context(), before))
		fourth := c.join("n4")
		waits(t, c.Nodes[fourth], "manykv node add "+c.Configs[fourth].Listen)

		w := write(t, b)
		c.command(func(ctx context.Context, n *Node) error { return n.addNode(ctx, c.Configs[fourth].Listen) })
		m := c.placed("n1", "n2", "n3", "n4")
		w.end(t, b)
		held := make(map[sharding.NodeID]int)
		for _, g := range m.Groups {
			for _, id := range g.Replicas {
				held[id]++
			}
		}
		for id, n := range held {
			if n < 4 || n > 5 { // 6 shards, 3 replicas each, 4 nodes
				t.Errorf("node %s holds %d of %v", id, n, held)
			}
		}
		expect(t, "through n4", c.through(fourth, "files"), before)
		c.sameHashes()

		c.Stop(fourth) // it returns as a member
		c.Start(fourth)
		expect(t, "through n4 again", c.through(fourth, "files"), before)
	})
}

// A node that leads the meta group and some shards is drained and removed, and can rejoin with its
// old directory.
func TestNodeLeaves(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 4)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		before := somePairs(300, "before")
		testkit.Must(t, b.SetMany(t.Context(), before))
		w := write(t, b)
		c.command(func(ctx context.Context, n *Node) error { return n.removeNode(ctx, "n1") })
		c.placed("n2", "n3", "n4")
		w.end(t, b)
		waits(t, c.Nodes[0], "was removed", "manykv node add")
		testkit.Eventually(t, func() string {
			if s, left := c.Nodes[0].Status(), c.Nodes[0].logs.Shards(); len(s.Shards) > 0 || len(left) > 0 {
				return fmt.Sprintf("n1 has %d shards, and in its log %v", len(s.Shards), left)
			}
			if m := c.Nodes[0].catalog.Map(); m != nil {
				return fmt.Sprintf("n1 still has a catalogue of epoch %d", m.Epoch)
			}
			return ""
		})
		c.sameHashes()

		c.Stop(0)
		c.Start(0)
		after := somePairs(300, "after")
		testkit.Must(t, b.SetMany(t.Context(), after))
		c.command(func(ctx context.Context, n *Node) error { return n.addNode(ctx, c.Configs[0].Listen) })
		c.placed("n1", "n2", "n3", "n4")
		c.serves(0)
		expect(t, "through n1", c.through(0, "files"), after)
		c.sameHashes()
	})
}

// wipe empties a node's directory.
func (c *testCluster) wipe(i int) {
	c.t.Helper()
	testkit.Must(c.t, os.RemoveAll(c.Configs[i].DataDir))
}

// A node loses its disk, and the others continue. It returns with an empty directory under the same
// name, is refused until an operator replaces the old one, and then receives all data again.
func TestNodeIsReplaced(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		testkit.Must(t, b.SetMany(t.Context(), somePairs(300, "before")))
		w := write(t, b)
		c.Stop(2)
		c.wipe(2)
		c.Start(2)
		waits(t, c.Nodes[2], "refused", "must not come back under the old name", "manykv node replace n3")
		c.command(func(ctx context.Context, n *Node) error {
			switch err := n.addNode(ctx, c.Configs[2].Listen); {
			case askAgain(err) || client.NodeMissing(err):
				return err
			case !errors.Is(err, kv.ErrExists):
				t.Errorf("a wiped node was added: %v", err)
			}
			return nil
		})
		c.command(func(ctx context.Context, n *Node) error { return n.replaceNode(ctx, "n3", c.Configs[2].Listen) })
		c.placed("n1", "n2", "n3")
		w.end(t, b)
		c.sameHashes()

		// The node votes: the cluster works with it and without another node.
		c.Stop(0)
		pairs := somePairs(300, "without n1")
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		expect(t, "through n3", c.through(2, "files"), pairs)
	})
}

// A lost node is replaced by one with another name.
func TestNodeIsReplacedByAnother(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		w := write(t, b)
		c.Stop(0)
		fourth := c.join("n4")
		c.command(func(ctx context.Context, n *Node) error { return n.replaceNode(ctx, "n1", c.Configs[fourth].Listen) })
		c.placed("n2", "n3", "n4")
		w.end(t, b)
		c.sameHashes()
		for _, n := range c.Nodes[1:] {
			if len(n.replicaSet()) != len(c.Nodes[1].currentMap().Groups)+1 {
				t.Errorf("%s has %d replicas", n.self.Name, len(n.replicaSet()))
			}
		}
	})
}

// A new bucket with the same name is empty.
func TestBucketIsDeleted(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		pairs := somePairs(300, "before")
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		testkit.Must(t, cl.DeleteBucket(t.Context(), "files"))
		if _, _, err := b.Get(t.Context(), "key-00001"); !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("a read of a deleted bucket: %v", err)
		}
		if err := cl.DeleteBucket(t.Context(), "files"); !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("deleted twice: %v", err)
		}
		again := bucket(t, cl, "files")
		testkit.Must(t, again.Set(t.Context(), "k", []byte("v")))
		if _, found, err := again.Get(t.Context(), "key-00001"); err != nil || found {
			t.Errorf("the new bucket has a key of the old one: %v, %v", found, err)
		}
		if _, found, err := again.Get(t.Context(), "k"); err != nil || !found {
			t.Errorf("the new bucket has lost its key: %v, %v", found, err)
		}
	})
}

// The shards are larger than the journals, so a node that joins receives them as snapshots.
func TestNodeJoinsBySnapshot(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, smallJournal)
		c.startAll()
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		const many = 3 * MinJournalBytes / (64 << 10)
		fill(t, b, many, "before")
		journalsCut(t, c.Nodes)
		fourth := c.join("n4")
		c.command(func(ctx context.Context, _ *Node) error { return cl.AddNode(ctx, c.Configs[fourth].Listen) })
		c.placed("n1", "n2", "n3", "n4")
		expectBlocks(t, "through n4", c.through(fourth, "files"), many, "before")
		c.sameHashes()
		if got := c.Nodes[fourth].replicas.Net.Stats().SnapshotsReceived; got == 0 {
			t.Error("no snapshot was received")
		}
	})
}
