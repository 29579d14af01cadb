package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/pki"
)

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
	case <-time.After(testkit.Limit):
		t.Error("the node keeps running")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	testkit.Must(t, n.Close(ctx))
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
	testkit.Eventually(t, func() string {
		s := n.briefStatus()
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
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		bucket(t, c.Client(c.ClientConfig()), "files")

		step(t, "second process on the directory", func(t *testing.T) {
			cfg := c.Configs[0]
			cfg.Listen = "127.0.0.1:0"
			wantText(t, failure(t, cfg), "in use by another process", cfg.DataDir)
		})
		step(t, "port in use", func(t *testing.T) {
			cfg := c.Configs[0]
			cfg.DataDir = t.TempDir()
			wantText(t, failure(t, cfg), cfg.Listen, "in use")
		})
		step(t, "wiped directory under the old name", func(t *testing.T) {
			c.Stop(2)
			testkit.Must(t, os.Rename(c.Configs[2].DataDir, c.Configs[2].DataDir+".away"))
			c.Start(2)
			waits(t, c.Nodes[2], "refused", "must not come back under the old name", "n3")
			if len(c.Nodes[2].replicaSet()) > 0 || c.Nodes[2].founded() != nil {
				t.Error("it takes part in the cluster")
			}
			c.Stop(2)
			testkit.Must(t, os.RemoveAll(c.Configs[2].DataDir))
			testkit.Must(t, os.Rename(c.Configs[2].DataDir+".away", c.Configs[2].DataDir))
		})
		step(t, "damaged directory", func(t *testing.T) {
			votes := filepath.Join(c.Configs[2].DataDir, datadir.VotesFile)
			testkit.Must(t, os.Rename(votes, votes+".away"))
			wantText(t, failure(t, c.Configs[2]), "has lost votes.db")
			testkit.Must(t, os.Rename(votes+".away", votes))
			c.Start(2)
		})
		step(t, "a node nobody expected", func(t *testing.T) {
			certs := filepath.Join(c.Dir, "certs")
			testkit.Must(t, pki.IssueNode(certs, "n9", nil))
			cfg := c.Configs[0]
			cfg.Name = "n9"
			cfg.DataDir = t.TempDir()
			cfg.Listen = "127.0.0.1:0"
			cfg.CertFile, cfg.KeyFile = filepath.Join(certs, "n9.crt"), filepath.Join(certs, "n9.key")
			n, err := Open(cfg)
			testkit.Must(t, err)
			waits(t, n, "does not know node n9", "manykv node add "+n.Addr())
			testkit.Must(t, n.Close(t.Context()))
		})
		step(t, "a node of another cluster is not added", func(t *testing.T) {
			other := newCluster(t, 1, func(_ int, cfg *Config) {
				cfg.Join = nil
				cfg.CAFile, cfg.GossipKeyFile = c.Configs[0].CAFile, c.Configs[0].GossipKeyFile
				cfg.CertFile = c.Configs[2].CertFile
				cfg.KeyFile = c.Configs[2].KeyFile
				cfg.Name = "n3"
			})
			other.Start(0)
			bucket(t, other.Client(c.ClientConfigAt(other.Configs[0].Listen)), "files")
			c.command(func(ctx context.Context, n *Node) error {
				for what, err := range map[string]error{
					"a node of another cluster was added":      n.addNode(ctx, other.Configs[0].Listen),
					"a node that is not there was added":       n.addNode(ctx, testcluster.FreeAddr(t)),
					"a node that is not a member was removed":  n.removeNode(ctx, "n9"),
					"a node that is not a member was replaced": n.replaceNode(ctx, "n9", c.Configs[0].Listen),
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
		step(t, "another node's directory", func(t *testing.T) {
			c.Stop(2)
			cfg := c.Configs[2]
			cfg.CertFile = c.Configs[1].CertFile
			cfg.KeyFile = c.Configs[1].KeyFile
			cfg.Name = "n2"
			wantText(t, failure(t, cfg), `belongs to node "n3"`, `this is node "n2"`)
		})
		step(t, "another cluster's directory", func(t *testing.T) {
			other := newCluster(t, 1, func(_ int, cfg *Config) {
				cfg.Join = nil
				cfg.CAFile, cfg.GossipKeyFile = c.Configs[0].CAFile, c.Configs[0].GossipKeyFile
				cfg.CertFile = c.Configs[2].CertFile
				cfg.KeyFile = c.Configs[2].KeyFile
				cfg.Name = "n3"
			})
			other.Start(0)
			testkit.Eventually(t, func() string {
				if other.Nodes[0].founded() == nil {
					return "not founded"
				}
				return ""
			})
			other.Stop(0)
			cfg := other.Configs[0]
			cfg.Join = c.Configs[0].Join
			wantText(t, failure(t, cfg), "the data directory belongs to cluster")
		})
	})
}

// A lost node was started as a new cluster of its own. The others continue without it, even after a
// restart.
func TestOneNodeOfAnotherClusterEndsNobody(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		c.StopAll() // otherwise the calls of the others would keep n3 from forming a cluster
		c.Configs[2].DataDir = t.TempDir()
		c.Configs[2].Join = nil
		c.Configs[2].BootstrapExpect = 1
		c.Start(2)
		c.ready(2)
		c.Start(1)
		c.Start(0)
		c.awaitLogged(0, "node belongs to another cluster", "node=n3")
		c.ready(0)
		testkit.Must(t, c.Nodes[0].Err())
		// If the others took seconds to start, the client has turned to n3's cluster, and returns once its own has a majority.
		testkit.Eventually(t, func() string {
			err := b.SetMany(t.Context(), somePairs(10, "without n3"))
			if errors.Is(err, client.ErrClusterReplaced) {
				return err.Error()
			}
			testkit.Must(t, err)
			return ""
		})
	})
}

// Nodes reject a node whose certificate is from another CA.
func TestForeignCertificate(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 2, nil)
		foreign := newCluster(t, 2, nil)
		c.Configs[1].CAFile = foreign.Configs[1].CAFile
		c.Configs[1].CertFile = foreign.Configs[1].CertFile
		c.Configs[1].KeyFile = foreign.Configs[1].KeyFile
		c.Start(0)
		c.Start(1)
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
		defer cancel()
		_, _, err := c.Nodes[1].trans.CallAddr(ctx, c.Configs[0].Listen, peer.MethodHello, nil)
		if err == nil || ctx.Err() != nil {
			t.Errorf("a hello under another CA: %v; want a refusal at once", err)
		}
		if f := c.Nodes[0].founded(); f != nil {
			t.Errorf("a cluster was founded: %v", f)
		}
	})
}

// Uncommitted writes must not fill the memory.
func TestBusy(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
		c.Start(0)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		testkit.Must(t, b.Set(t.Context(), "begins the session", nil))
		all := c.Nodes[0].writes.MaxBytes
		testkit.Eventually(t, func() string {
			if !c.Nodes[0].writes.Take(all) {
				return "the budget is used already"
			}
			return ""
		})
		brief, cancel := context.WithTimeout(t.Context(), 4*time.Second) // the write waits for half of that
		defer cancel()
		err := b.Set(brief, "k", []byte("v"))
		var batch *kv.BatchError
		if !errors.Is(err, kv.ErrBusy) || !errors.As(err, &batch) || batch.Outcomes[0] != kv.OutcomeNotApplied {
			t.Errorf("over the budget: %v", err)
		}
		c.Nodes[0].writes.Give(all)
		testkit.Must(t, b.Set(t.Context(), "k", []byte("v")))
		testkit.Eventually(t, func() string {
			if left := c.Nodes[0].writes.Used(); left != 0 {
				return fmt.Sprintf("%d bytes were not released", left)
			}
			return ""
		})
	})
}

// Clients must not call methods that are for nodes.
func TestClientsMayNotCallNodesMethods(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join = nil })
		c.Start(0)
		for _, method := range []byte{peer.MethodHello, peer.MethodPromise, peer.MethodConfirm, peer.MethodReadIndex, peer.MethodNodeAddr, peer.MethodReconfigure, peer.MethodProgress, peer.MethodDrop, peer.MethodConfirmedMap} {
			id := c.Nodes[0].trans.Self()
			id.Role = "client"
			if _, err := c.Nodes[0].handle(t.Context(), id, method, nil); err == nil || !strings.Contains(err.Error(), "only nodes") {
				t.Errorf("method %d: %v", method, err)
			}
		}
		id := c.Nodes[0].trans.Self()
		for _, method := range []byte{peer.MethodPromise, peer.MethodConfirm, peer.MethodReadIndex, peer.MethodNodeAddr, peer.MethodReconfigure, peer.MethodProgress, peer.MethodDrop, peer.MethodConfirmedMap, wire.MethodNodes, wire.MethodMap, wire.MethodParts, wire.MethodBatch, wire.MethodBuckets, wire.MethodForwardBuckets, 200} {
			if _, err := c.Nodes[0].handle(t.Context(), id, method, []byte{0xff}); err == nil {
				t.Errorf("method %d took garbage", method)
			}
		}
	})
}
