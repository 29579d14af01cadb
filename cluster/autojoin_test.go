package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// autoJoin configures nodes that join by themselves.
func autoJoin(_ int, cfg *Config) { cfg.AutoJoin = true }

// A node joins and leaves by itself under load, and rejoins with its old directory.
func TestANodeComesAndGoesByItself(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, autoJoin)
		c.startAll()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		testkit.Must(t, b.SetMany(t.Context(), somePairs(300, "before")))
		w := write(t, b)
		fourth := c.join("n4")
		c.placed("n1", "n2", "n3", "n4")
		testkit.Must(t, c.Nodes[fourth].Leave(t.Context(), func(string) bool { return true }))
		c.Stop(fourth)
		c.placed("n1", "n2", "n3")
		w.end(t, b)
		c.sameHashes()

		c.Start(fourth)
		c.placed("n1", "n2", "n3", "n4")
		expect(t, "through n4", c.through(fourth, "files"), somePairs(300, "before"))
		c.serves(fourth)

		// A node that an operator removes stays out until it is restarted.
		c.command(func(ctx context.Context, n *Node) error { return n.removeNode(ctx, "n4") })
		c.placed("n1", "n2", "n3")
		waits(t, c.Nodes[fourth], "was removed", "manykv node add")
		c.Stop(fourth)
		c.Start(fourth)
		c.placed("n1", "n2", "n3", "n4")
	})
}

// A node that stops while it is leaving, and is started again, stays a member.
func TestNodeComesBackWhileItIsLeaving(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 4, autoJoin)
		c.startAll()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		w := write(t, b)
		ctx, cut := context.WithCancelCause(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- c.Nodes[3].Leave(ctx, func(string) bool { return true }) }()
		testkit.Eventually(t, func() string {
			if n, _ := c.Nodes[0].currentMap().Node("n4"); !n.Leaving {
				return "n4 is not leaving"
			}
			return ""
		})
		cut(errors.New("killed"))
		if err := <-ended; err == nil {
			t.Error("it had left already")
		}
		c.Stop(3)
		c.Start(3)
		testkit.EventuallyWithin(t, longLimit, func() string {
			if n, ok := c.Nodes[0].currentMap().Node("n4"); !ok || n.Leaving {
				return fmt.Sprintf("n4: of the cluster %v, leaving %v", ok, n.Leaving)
			}
			return ""
		})
		c.placed("n1", "n2", "n3", "n4")
		w.end(t, b)
		c.sameHashes()
	})
}

func TestTooFewWouldStay(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, autoJoin)
		c.startAll()
		bucket(t, c.Client(c.ClientConfig()), "files")
		if err := c.Nodes[2].Leave(t.Context(), func(string) bool { return true }); !errors.Is(err, ErrTooFew) {
			t.Errorf("got %v, want %v", err, ErrTooFew)
		}
		c.placed("n1", "n2", "n3")

		// All nodes stop, and the last one has no other to ask.
		c.Stop(0)
		c.Stop(1)
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
		defer cancel()
		if err := c.Nodes[2].Leave(ctx, func(string) bool { return false }); !errors.Is(err, ErrTooFew) {
			t.Errorf("the last one: got %v, want %v", err, ErrTooFew)
		}
	})
}

// Two of five nodes are down, and some shards have no majority. The nodes are not removed, and
// serve again when they return.
func TestNodesThatAreNeededAreNotRemoved(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 5, autoJoin)
		c.startAll()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		testkit.Must(t, b.SetMany(t.Context(), somePairs(300, "before")))
		c.Stop(3)
		c.Stop(4)
		var lead *Node
		testkit.EventuallyWithin(t, longLimit, func() string {
			for _, n := range c.Nodes[:3] {
				if missing := n.Missing(); slices.Equal(missing, []string{"n4", "n5"}) {
					lead = n
					return ""
				}
			}
			return "nobody misses n4 and n5"
		})
		for _, name := range []string{"n4", "n5"} {
			testkit.EventuallyWithin(t, longLimit, func() string { // the leader of the meta group may change meanwhile
				err := lead.Remove(t.Context(), name, func(string) bool { return true })
				if !errors.Is(err, kv.ErrUnavailable) || !strings.Contains(err.Error(), "has no majority") {
					return fmt.Sprintf("%s: got %v, want it refused", name, err)
				}
				return ""
			})
		}
		c.Start(3) // with this one, every shard has a majority
		testkit.EventuallyWithin(t, longLimit, func() string {
			if err := lead.Remove(t.Context(), "n5", func(string) bool { return true }); err != nil {
				return err.Error()
			}
			return ""
		})
		c.placed("n1", "n2", "n3", "n4")
		expect(t, "through n4", c.through(3, "files"), somePairs(300, "before"))
	})
}

// A node that cannot found a cluster starts first, and joins the cluster that the others found. If
// it leaves while it is still waiting, it leaves no trace.
func TestANodeEntersWhatOthersFound(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 4, func(i int, cfg *Config) {
			cfg.ExpectSetting = "foundingNodes"
			cfg.AutoJoin, cfg.BootstrapExpect = true, 3
			if i == 3 {
				cfg.BootstrapExpect = 0
			}
		})
		c.Start(3)
		c.Start(0)
		testkit.Eventually(t, func() string {
			if got := c.Nodes[0].Status().Reason; got != "no other node is here, foundingNodes is 3: start the others, or check the addresses to join and their ports" {
				return "n1 says: " + got
			}
			return ""
		})
		testkit.Must(t, c.Nodes[3].Leave(t.Context(), func(string) bool { return true }))
		c.Stop(3)
		c.Start(3)
		c.Start(1)
		c.Start(2)
		bucket(t, c.Client(c.ClientConfig(0)), "files")
		c.placed("n1", "n2", "n3", "n4")
	})
}

// A node that lost its disk is replaced without an operator if AutoReplace is set, but not while
// its old directory is in use.
func TestANodeTakesTheLostOnesPlace(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		testkit.Must(t, b.SetMany(t.Context(), somePairs(300, "before")))
		twin := c.join("n4") // with the certificate of n3
		c.Stop(twin)
		c.wipe(twin)
		c.Configs[twin].Name = "n3"
		c.Configs[twin].CertFile = c.Configs[2].CertFile
		c.Configs[twin].KeyFile = c.Configs[2].KeyFile
		c.Configs[twin].AutoReplace = true
		c.Start(twin)
		waits(t, c.Nodes[twin], "refused", "the other directory is in use at "+c.Configs[2].Listen)
		c.Stop(twin)

		w := write(t, b)
		c.Stop(2)
		c.wipe(2)
		c.Configs[2].AutoReplace = true
		c.Start(2)
		testkit.Eventually(t, func() string {
			if n, _ := c.Nodes[0].currentMap().Node("n3"); n.Storage != c.Nodes[2].self.Storage {
				return "n3 still has its old data directory"
			}
			return ""
		})
		c.placed("n1", "n2", "n3")
		w.end(t, b)
		c.sameHashes()
	})
}
