package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

// behind names a replica of node i that is behind its leader, or returns "".
func (c *testCluster) behind(i int) string {
	for _, mine := range c.nodes[i].Status().Shards {
		for j, other := range c.nodes {
			if other == nil || j == i {
				continue
			}
			for _, theirs := range other.Status().Shards {
				if theirs.Shard == mine.Shard && theirs.Role == "leader" && theirs.Commit > mine.Applied && theirs.Applied > mine.Applied {
					return fmt.Sprintf("shard %d: n%d has applied %d, the leader %d", mine.Shard, i+1, mine.Applied, theirs.Applied)
				}
			}
		}
	}
	return ""
}

func TestNodeAwayAndBack(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	b := bucket(t, c.client(c.clientConfig()), "files")
	before := somePairs(300, "before")
	must(t, b.SetMany(t.Context(), before))
	c.stop(2)
	away := somePairs(400, "while away")
	must(t, b.SetMany(t.Context(), away))
	expect(t, "survivors", b, away)

	// The node returns at another address, as pods do.
	c.cfgs[2].Listen = fmt.Sprintf("127.0.0.1:%d", freePorts(t, 1)[0])
	c.start(2)
	expect(t, "through the one that was away", c.through(2, "files"), away)
	eventually(t, 10*time.Second, func() string { return c.behind(2) })
	eventually(t, 10*time.Second, func() string {
		if n, _ := c.nodes[0].currentMap().Node("n3"); n.Addr != c.cfgs[2].Listen {
			return "the map still says n3 is at " + n.Addr
		}
		return ""
	})
}

func TestWholeClusterRestarts(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"wal", "boltdb"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.LogStore = store })
			c.startAll()
			b := bucket(t, c.client(c.clientConfig()), "files")
			pairs := somePairs(500, "kept")
			must(t, b.SetMany(t.Context(), pairs))
			c.stopAll()
			c.startAll()
			b, err := c.client(c.clientConfig()).Bucket(t.Context(), "files")
			must(t, err)
			expect(t, "after restart", b, pairs)
		})
	}
}

func TestLeadersSpread(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.leadTwoEach()
	c.stop(0) // the others take over its shards, and give them back when it returns
	c.start(0)
	c.leadTwoEach()
}

// leadTwoEach waits until each node leads two of the six shards.
func (c *testCluster) leadTwoEach() {
	c.t.Helper()
	eventually(c.t, 30*time.Second, func() string {
		leads := make(map[sharding.NodeID]int)
		for _, n := range c.nodes {
			for _, s := range n.Status().Shards {
				if s.Role == "leader" && s.Shard != sharding.Meta {
					leads[s.Leader]++
				}
			}
		}
		for i := range c.nodes {
			if id := sharding.NodeID(fmt.Sprintf("n%d", i+1)); leads[id] != 2 {
				return fmt.Sprintf("leaders: %v, want 2 each", leads)
			}
		}
		return ""
	})
}

// TestNobodyHandsOverToANodeThatStops: otherwise its shards would have no leader until an election.
func TestNobodyHandsOverToANodeThatStops(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	bucket(t, c.client(c.clientConfig()), "files") // every shard has a leader
	stops := c.nodes[2]
	eventually(t, 10*time.Second, func() string {
		stops.leadership.HandOver(t.Context()) // as Close begins; it keeps a leadership whose transfer times out
		said := "nobody leads"
		for _, n := range c.nodes[:2] {
			if r := n.replica(sharding.Meta); r != nil && r.Leads() {
				said = fmt.Sprint(r.HandOver(t.Context(), stops.self.Server))
			}
		}
		if strings.Contains(said, "the node is stopping") {
			return ""
		}
		return "handing over to it: " + said
	})
}

func TestOneNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
	c.start(0)
	b := bucket(t, c.client(c.clientConfig()), "files")
	pairs := somePairs(100, "alone")
	must(t, b.SetMany(t.Context(), pairs))
	expect(t, "alone", b, pairs)
}

// A resolver that does not respond, like that of a container network for a lost node, must not
// delay the exit of a node. Not parallel: all tests share the resolver.
func TestANodeEndsWhileNamesAreLookedUp(t *testing.T) {
	c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
	c.start(0)
	c.stop(0)
	const silent = 10 * slack * time.Second // the resolver
	asked, answer := make(chan struct{}, 100), make(chan struct{})
	timer := time.AfterFunc(silent, func() { close(answer) })
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		select {
		case asked <- struct{}{}:
		default:
		}
		<-answer
		return nil, errors.New("no name server")
	}}
	c.cfgs[0].Join = []string{"nobody-1:7100", "nobody-2:7100"}
	c.start(0)
	select {
	case <-asked:
	case <-time.After(10 * slack * time.Second):
		t.Fatal("no name was looked up")
	}
	c.stop(0)
	if !timer.Stop() {
		t.Errorf("the node ended only when the resolver had answered, after %v", silent)
		return
	}
	close(answer)
}

// With four nodes, one has no copy of the catalogue and gets the map from the others.
func TestNodeWithoutMetaReplica(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 4)
	b := bucket(t, c.client(c.clientConfig()), "files")
	pairs := somePairs(300, "four nodes")
	must(t, b.SetMany(t.Context(), pairs))
	expect(t, "through n4", c.through(3, "files"), pairs)
	if c.nodes[3].replica(sharding.Meta) != nil {
		t.Error("n4 has a replica of the meta group")
	}
	// The node returns at another address while the preferred leader of the meta group is down. The
	// map must still get the address.
	c.stop(0)
	c.stop(3)
	c.cfgs[3].Listen = fmt.Sprintf("127.0.0.1:%d", freePorts(t, 1)[0])
	c.start(3)
	expect(t, "through n4 again", c.through(3, "files"), pairs)
	eventually(t, 15*time.Second, func() string {
		if n, _ := c.nodes[1].currentMap().Node("n4"); n.Addr != c.cfgs[3].Listen {
			return "the map still says n4 is at " + n.Addr
		}
		return ""
	})
}

// failure opens a node and returns why it did not open or why it stopped.
func failure(t *testing.T, cfg Config) string {
	t.Helper()
	n, err := Open(cfg)
	if err != nil {
		return err.Error()
	}
	select {
	case <-n.Done():
		err = n.Err()
	case <-time.After(20 * slack * time.Second):
		t.Error("the node keeps running")
	}
	ctx, done := context.WithTimeout(context.Background(), time.Second)
	defer done()
	must(t, n.Close(ctx))
	return fmt.Sprint(err)
}

func wantText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(got, w) {
			t.Errorf("%q does not say %q", got, w)
		}
	}
}

// waits checks that a node is waiting, and that the reason contains the given texts.
func waits(t *testing.T, n *Node, reason ...string) {
	t.Helper()
	eventually(t, 10*time.Second, func() string {
		s := n.Status()
		if s.State != "waiting" {
			return "the node is " + s.State
		}
		for _, text := range reason { // at first, the reason may be that no node has answered yet
			if !strings.Contains(s.Reason, text) {
				return fmt.Sprintf("the node waits because of %q, want %q", s.Reason, text)
			}
		}
		return ""
	})
}

func TestNodesThatMayNotJoin(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	bucket(t, c.client(c.clientConfig()), "files")

	t.Run("second process on the directory", func(t *testing.T) {
		cfg := c.cfgs[0]
		cfg.Listen = "127.0.0.1:0"
		wantText(t, failure(t, cfg), "in use by another process", cfg.DataDir)
	})
	t.Run("port in use", func(t *testing.T) {
		cfg := c.cfgs[0]
		cfg.DataDir = t.TempDir()
		wantText(t, failure(t, cfg), cfg.Listen, "in use")
	})
	t.Run("wiped directory under the old name", func(t *testing.T) {
		c.stop(2)
		must(t, os.Rename(c.cfgs[2].DataDir, c.cfgs[2].DataDir+".away"))
		c.start(2)
		waits(t, c.nodes[2], "refused", "must not come back under the old name", "n3")
		if len(c.nodes[2].replicaSet()) > 0 || c.nodes[2].founded() != nil {
			t.Error("it takes part in the cluster")
		}
		c.stop(2)
		must(t, os.RemoveAll(c.cfgs[2].DataDir))
		must(t, os.Rename(c.cfgs[2].DataDir+".away", c.cfgs[2].DataDir))
	})
	t.Run("damaged directory", func(t *testing.T) {
		votes := filepath.Join(c.cfgs[2].DataDir, datadir.VotesFile)
		must(t, os.Rename(votes, votes+".away"))
		wantText(t, failure(t, c.cfgs[2]), "has lost votes.db")
		must(t, os.Rename(votes+".away", votes))
		c.start(2)
	})
	t.Run("a node nobody expected", func(t *testing.T) {
		certs := filepath.Join(c.dir, "certs")
		must(t, pki.IssueNode(certs, "n9", nil))
		cfg := c.cfgs[0]
		cfg.Name, cfg.DataDir, cfg.Listen = "n9", t.TempDir(), "127.0.0.1:0"
		cfg.CertFile, cfg.KeyFile = filepath.Join(certs, "n9.crt"), filepath.Join(certs, "n9.key")
		n, err := Open(cfg)
		must(t, err)
		waits(t, n, "does not know node n9", "manykv node add "+n.Addr())
		must(t, n.Close(t.Context()))
	})
	t.Run("a node of another cluster is not added", func(t *testing.T) {
		other := newCluster(t, 1, func(_ int, cfg *Config) {
			cfg.Join = nil
			cfg.CAFile, cfg.GossipKeyFile = c.cfgs[0].CAFile, c.cfgs[0].GossipKeyFile
			cfg.CertFile, cfg.KeyFile, cfg.Name = c.cfgs[2].CertFile, c.cfgs[2].KeyFile, "n3"
		})
		other.start(0)
		bucket(t, other.client(c.clientOf(other.cfgs[0].Listen)), "files")
		c.command(func(ctx context.Context, n *Node) error {
			for what, err := range map[string]error{
				"a node of another cluster was added":      n.addNode(ctx, other.cfgs[0].Listen),
				"a node that is not there was added":       n.addNode(ctx, fmt.Sprintf("127.0.0.1:%d", freePorts(t, 1)[0])),
				"a node that is not a member was removed":  n.removeNode(ctx, "n9"),
				"a node that is not a member was replaced": n.replaceNode(ctx, "n9", c.cfgs[0].Listen),
			} {
				switch {
				case askAgain(err):
					return err
				case !errors.Is(err, kv.ErrInvalid):
					t.Errorf("%s: %v", what, err)
				}
			}
			return nil
		})
	})
	t.Run("another node's directory", func(t *testing.T) {
		c.stop(2)
		cfg := c.cfgs[2]
		cfg.CertFile, cfg.KeyFile, cfg.Name = c.cfgs[1].CertFile, c.cfgs[1].KeyFile, "n2"
		wantText(t, failure(t, cfg), `belongs to node "n3"`, `this is node "n2"`)
	})
	t.Run("another cluster's directory", func(t *testing.T) {
		other := newCluster(t, 1, func(_ int, cfg *Config) {
			cfg.Join = nil
			cfg.CAFile, cfg.GossipKeyFile = c.cfgs[0].CAFile, c.cfgs[0].GossipKeyFile
			cfg.CertFile, cfg.KeyFile, cfg.Name = c.cfgs[2].CertFile, c.cfgs[2].KeyFile, "n3"
		})
		other.start(0)
		eventually(t, 10*time.Second, func() string {
			if other.nodes[0].founded() == nil {
				return "not founded"
			}
			return ""
		})
		other.stop(0)
		cfg := other.cfgs[0]
		cfg.Join = c.cfgs[0].Join
		wantText(t, failure(t, cfg), "the data directory belongs to cluster")
	})
}

// A lost node was started as a new cluster of its own. The others continue without it, even after a
// restart.
func TestOneNodeOfAnotherClusterEndsNobody(t *testing.T) {
	t.Parallel()
	log := new(nodeLog)
	c := newCluster(t, 3, func(i int, cfg *Config) {
		if i == 0 {
			cfg.Logger = log.logger()
		}
	})
	c.startAll()
	b := bucket(t, c.client(c.clientConfig()), "files")
	c.stop(2)
	c.cfgs[2].DataDir, c.cfgs[2].Join, c.cfgs[2].BootstrapExpect = t.TempDir(), nil, 1
	c.start(2)
	c.ready(2)
	c.stop(0)
	c.start(0)
	log.says(t, 10*time.Second, "node belongs to another cluster", "node=n3")
	c.ready(0)
	must(t, c.nodes[0].Err())
	must(t, b.SetMany(t.Context(), somePairs(10, "without n3")))
}

// Nodes reject a node whose certificate is from another CA.
func TestForeignCertificate(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, nil)
	foreign := newCluster(t, 2, nil)
	c.cfgs[1].CAFile, c.cfgs[1].CertFile, c.cfgs[1].KeyFile = foreign.cfgs[1].CAFile, foreign.cfgs[1].CertFile, foreign.cfgs[1].KeyFile
	c.start(0)
	c.start(1)
	ctx, done := context.WithTimeout(t.Context(), 3*slack*time.Second)
	defer done()
	_, _, err := c.nodes[1].trans.CallAddr(ctx, c.cfgs[0].Listen, peer.MethodHello, nil)
	if err == nil || ctx.Err() != nil {
		t.Errorf("a hello under another CA: %v; want a refusal at once", err)
	}
	if f := c.nodes[0].founded(); f != nil {
		t.Errorf("a cluster was founded: %v", f)
	}
}

// Uncommitted writes must not fill the memory.
func TestBusy(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
	c.start(0)
	b := bucket(t, c.client(c.clientConfig()), "files")
	must(t, b.Set(t.Context(), "begins the session", nil))
	all := c.nodes[0].writes.Most
	eventually(t, 5*time.Second, func() string {
		if !c.nodes[0].writes.Take(all) {
			return "the budget is used already"
		}
		return ""
	})
	err := b.Set(t.Context(), "k", []byte("v"))
	var batch *kv.BatchError
	if !errors.Is(err, kv.ErrBusy) || !errors.As(err, &batch) || batch.Outcomes[0] != kv.OutcomeNotApplied {
		t.Errorf("over the budget: %v", err)
	}
	c.nodes[0].writes.Give(all)
	must(t, b.Set(t.Context(), "k", []byte("v")))
	eventually(t, 5*time.Second, func() string {
		if left := c.nodes[0].writes.Used(); left != 0 {
			return fmt.Sprintf("%d bytes were not released", left)
		}
		return ""
	})
}

// Clients must not call methods that are for nodes.
func TestClientsMayNotCallNodesMethods(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
	c.start(0)
	for _, method := range []byte{peer.MethodHello, peer.MethodPromise, peer.MethodConfirm, peer.MethodReadIndex, peer.MethodNodeAddr, peer.MethodReconfigure, peer.MethodProgress, peer.MethodDrop, peer.MethodConfirmedMap} {
		id := c.nodes[0].trans.Self()
		id.Role = "client"
		if _, err := c.nodes[0].handle(t.Context(), id, method, nil); err == nil || !strings.Contains(err.Error(), "only nodes") {
			t.Errorf("method %d: %v", method, err)
		}
	}
	id := c.nodes[0].trans.Self()
	for _, method := range []byte{peer.MethodPromise, peer.MethodConfirm, peer.MethodReadIndex, peer.MethodNodeAddr, peer.MethodReconfigure, peer.MethodProgress, peer.MethodDrop, peer.MethodConfirmedMap, wire.MethodNodes, wire.MethodMap, wire.MethodParts, wire.MethodBatch, wire.MethodBuckets, wire.MethodForwardBuckets, 200} {
		if _, err := c.nodes[0].handle(t.Context(), id, method, []byte{0xff}); err == nil {
			t.Errorf("method %d took garbage", method)
		}
	}
}
