package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// autoJoin configures nodes that join by themselves.
func autoJoin(_ int, cfg *Config) { cfg.AutoJoin = true }

// A node joins and leaves by itself under load, and rejoins with its old directory.
func TestANodeComesAndGoesByItself(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, autoJoin)
	c.startAll()
	b := bucket(t, c.client(c.clientConfig()), "files")
	testkit.Must(t, b.SetMany(t.Context(), somePairs(300, "before")))
	w := write(t, b)
	fourth := c.join("n4")
	c.placed(60*time.Second, "n1", "n2", "n3", "n4")
	testkit.Must(t, c.nodes[fourth].Leave(t.Context(), func(string) bool { return true }))
	c.stop(fourth)
	c.placed(60*time.Second, "n1", "n2", "n3")
	w.end(t, b)
	c.sameHashes()

	c.start(fourth)
	c.placed(60*time.Second, "n1", "n2", "n3", "n4")
	expect(t, "through n4", c.through(fourth, "files"), somePairs(300, "before"))
	c.serves(fourth)

	// A node that an operator removes stays out until it is restarted.
	c.command(func(ctx context.Context, n *Node) error { return n.removeNode(ctx, "n4") })
	c.placed(60*time.Second, "n1", "n2", "n3")
	waits(t, c.nodes[fourth], "was removed", "manykv node add")
	c.stop(fourth)
	c.start(fourth)
	c.placed(60*time.Second, "n1", "n2", "n3", "n4")
}

// A node that stops while it is leaving, and is started again, stays a member.
func TestNodeComesBackWhileItIsLeaving(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4, autoJoin)
	c.startAll()
	b := bucket(t, c.client(c.clientConfig()), "files")
	w := write(t, b)
	ctx, cut := context.WithCancelCause(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- c.nodes[3].Leave(ctx, func(string) bool { return true }) }()
	eventually(t, 20*time.Second, func() string {
		if n, _ := c.nodes[0].currentMap().Node("n4"); !n.Leaving {
			return "n4 is not leaving"
		}
		return ""
	})
	cut(errors.New("killed"))
	if err := <-ended; err == nil {
		t.Error("it had left already")
	}
	c.stop(3)
	c.start(3)
	eventually(t, 60*time.Second, func() string {
		if n, ok := c.nodes[0].currentMap().Node("n4"); !ok || n.Leaving {
			return fmt.Sprintf("n4: of the cluster %v, leaving %v", ok, n.Leaving)
		}
		return ""
	})
	c.placed(60*time.Second, "n1", "n2", "n3", "n4")
	w.end(t, b)
	c.sameHashes()
}

func TestTooFewWouldStay(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, autoJoin)
	c.startAll()
	bucket(t, c.client(c.clientConfig()), "files")
	if err := c.nodes[2].Leave(t.Context(), func(string) bool { return true }); !errors.Is(err, ErrTooFew) {
		t.Errorf("got %v, want %v", err, ErrTooFew)
	}
	c.placed(10*time.Second, "n1", "n2", "n3")

	// All nodes stop, and the last one has no other to ask.
	c.stop(0)
	c.stop(1)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
	defer cancel()
	if err := c.nodes[2].Leave(ctx, func(string) bool { return false }); !errors.Is(err, ErrTooFew) {
		t.Errorf("the last one: got %v, want %v", err, ErrTooFew)
	}
}

// Two of five nodes are down, and some shards have no majority. The nodes are not removed, and
// serve again when they return.
func TestNodesThatAreNeededAreNotRemoved(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 5, autoJoin)
	c.startAll()
	b := bucket(t, c.client(c.clientConfig()), "files")
	testkit.Must(t, b.SetMany(t.Context(), somePairs(300, "before")))
	c.stop(3)
	c.stop(4)
	var lead *Node
	eventually(t, 30*time.Second, func() string {
		for _, n := range c.nodes[:3] {
			if missing := n.Missing(); slices.Equal(missing, []string{"n4", "n5"}) {
				lead = n
				return ""
			}
		}
		return "nobody misses n4 and n5"
	})
	for _, name := range []string{"n4", "n5"} {
		eventually(t, 30*time.Second, func() string { // the leader of the meta group may change meanwhile
			err := lead.Remove(t.Context(), name, func(string) bool { return true })
			if !errors.Is(err, kv.ErrUnavailable) || !strings.Contains(err.Error(), "has no majority") {
				return fmt.Sprintf("%s: got %v, want it refused", name, err)
			}
			return ""
		})
	}
	c.start(3) // with this one, every shard has a majority
	eventually(t, 30*time.Second, func() string {
		if err := lead.Remove(t.Context(), "n5", func(string) bool { return true }); err != nil {
			return err.Error()
		}
		return ""
	})
	c.placed(60*time.Second, "n1", "n2", "n3", "n4")
	expect(t, "through n4", c.through(3, "files"), somePairs(300, "before"))
}

// A node that cannot found a cluster starts first, and joins the cluster that the others found. If
// it leaves while it is still waiting, it leaves no trace.
func TestANodeEntersWhatOthersFound(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4, func(i int, cfg *Config) {
		cfg.ExpectSetting = "foundingNodes"
		if cfg.AutoJoin, cfg.BootstrapExpect = true, 3; i == 3 {
			cfg.BootstrapExpect = 0
		}
	})
	c.start(3)
	c.start(0)
	eventually(t, 10*time.Second, func() string {
		if got := c.nodes[0].Status().Reason; got != "no other node is here, foundingNodes is 3" {
			return "n1 says: " + got
		}
		return ""
	})
	testkit.Must(t, c.nodes[3].Leave(t.Context(), func(string) bool { return true }))
	c.stop(3)
	c.start(3)
	c.start(1)
	c.start(2)
	bucket(t, c.client(c.clientConfig(0)), "files")
	c.placed(60*time.Second, "n1", "n2", "n3", "n4")
}

// A node that lost its disk is replaced without an operator if AutoReplace is set, but not while
// its old directory is in use.
func TestANodeTakesTheLostOnesPlace(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.startAll()
	b := bucket(t, c.client(c.clientConfig()), "files")
	testkit.Must(t, b.SetMany(t.Context(), somePairs(300, "before")))
	twin := c.join("n4") // with the certificate of n3
	c.stop(twin)
	c.wipe(twin)
	c.cfgs[twin].Name, c.cfgs[twin].CertFile, c.cfgs[twin].KeyFile, c.cfgs[twin].AutoReplace = "n3", c.cfgs[2].CertFile, c.cfgs[2].KeyFile, true
	c.start(twin)
	waits(t, c.nodes[twin], "refused", "the other directory is in use at "+c.cfgs[2].Listen)
	c.stop(twin)
	c.nodes, c.cfgs = c.nodes[:3], c.cfgs[:3]

	w := write(t, b)
	c.stop(2)
	c.wipe(2)
	c.cfgs[2].AutoReplace = true
	c.start(2)
	eventually(t, 20*time.Second, func() string {
		if n, _ := c.nodes[0].currentMap().Node("n3"); n.Storage != c.nodes[2].self.Storage {
			return "n3 still has its old data directory"
		}
		return ""
	})
	c.placed(60*time.Second, "n1", "n2", "n3")
	w.end(t, b)
	c.sameHashes()
}
