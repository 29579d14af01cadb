package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

// behind names a replica of node i that is behind its leader, or returns "".
func (c *testCluster) behind(i int) string {
	for _, mine := range c.Nodes[i].Status().Shards {
		for j, other := range c.Nodes {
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
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		before := somePairs(300, "before")
		testkit.Must(t, b.SetMany(t.Context(), before))
		c.Stop(2)
		away := somePairs(400, "while away")
		testkit.Must(t, b.SetMany(t.Context(), away))
		expect(t, "survivors", b, away)

		// The node returns at another address, as pods do.
		c.Configs[2].Listen = testcluster.FreeAddr(t)
		c.Start(2)
		expect(t, "through the one that was away", c.through(2, "files"), away)
		testkit.Eventually(t, func() string { return c.behind(2) })
		testkit.Eventually(t, func() string {
			if n, _ := c.Nodes[0].currentMap().Node("n3"); n.Addr != c.Configs[2].Listen {
				return "the map still says n3 is at " + n.Addr
			}
			return ""
		})
	})
}

func TestWholeClusterRestarts(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"wal", "boltdb"} {
		t.Run(store, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.LogStore = store })
				c.startAll()
				b := bucket(t, c.Client(c.ClientConfig()), "files")
				pairs := somePairs(500, "kept")
				testkit.Must(t, b.SetMany(t.Context(), pairs))
				c.StopAll()
				c.startAll()
				b, err := c.Client(c.ClientConfig()).Bucket(t.Context(), "files")
				testkit.Must(t, err)
				expect(t, "after restart", b, pairs)
			})
		})
	}
}

// TestNobodyHandsOverToANodeThatStops: otherwise its shards would have no leader until an election.
func TestNobodyHandsOverToANodeThatStops(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		bucket(t, c.Client(c.ClientConfig()), "files") // every shard has a leader
		stops := c.Nodes[2]
		testkit.Eventually(t, func() string {
			stops.leadership.HandOver(t.Context()) // as Close begins; it keeps a leadership whose transfer times out
			said := "nobody leads"
			for _, n := range c.Nodes[:2] {
				if r := n.replica(sharding.Meta); r != nil && r.Leads() {
					said = fmt.Sprint(r.HandOver(t.Context(), stops.self.Server))
				}
			}
			if strings.Contains(said, "the node is stopping") {
				return ""
			}
			return "handing over to it: " + said
		})
	})
}

func TestOneNode(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
		c.Start(0)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		pairs := somePairs(100, "alone")
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		expect(t, "alone", b, pairs)
	})
}

// A resolver that does not respond, like that of a container network for a lost node, must not
// delay the exit of a node.
func TestANodeEndsWhileNamesAreLookedUp(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
		c.Start(0)
		c.Stop(0)
		const silent = testkit.Limit // the resolver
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
		c.Configs[0].Join = []string{"nobody-1:7100", "nobody-2:7100"}
		c.Start(0)
		select {
		case <-asked:
		case <-time.After(testkit.Limit):
			t.Fatal("no name was looked up")
		}
		c.Stop(0)
		if !timer.Stop() {
			t.Errorf("the node ended only when the resolver had answered, after %v", silent)
			return
		}
		close(answer)
	})
}

// With four nodes, one has no copy of the catalogue and gets the map from the others.
func TestNodeWithoutMetaReplica(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 4)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		pairs := somePairs(300, "four nodes")
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		expect(t, "through n4", c.through(3, "files"), pairs)
		if c.Nodes[3].replica(sharding.Meta) != nil {
			t.Error("n4 has a replica of the meta group")
		}
		// The node returns at another address while the preferred leader of the meta group is down. The
		// map must still get the address.
		c.Stop(0)
		c.Stop(3)
		c.Configs[3].Listen = testcluster.FreeAddr(t)
		c.Start(3)
		expect(t, "through n4 again", c.through(3, "files"), pairs)
		testkit.Eventually(t, func() string {
			if n, _ := c.Nodes[1].currentMap().Node("n4"); n.Addr != c.Configs[3].Listen {
				return "the map still says n4 is at " + n.Addr
			}
			return ""
		})
	})
}
