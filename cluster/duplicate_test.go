package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/cluster/internal/membership"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// TestACopyOfANodeDoesNotStart: someone copies a node's directory to try something out, at another port.
func TestACopyOfANodeDoesNotStart(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1)
		b, pairs := bucket(t, c.Client(c.ClientConfig()), "b"), somePairs(10, "first")
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		c.Stop(0)
		cfg := c.copyDir(0)
		c.Start(0)

		cfg.Listen = testcluster.FreeAddr(t)
		wantText(t, failure(t, cfg), "this data directory is a copy")
		expect(t, "the original", b, pairs)
	})
}

// copyDir copies the data directory of a stopped node, and returns the node's configuration with the copy.
func (c *testCluster) copyDir(i int) Config {
	c.t.Helper()
	cfg := c.Configs[i]
	cfg.DataDir = c.t.TempDir()
	testkit.Must(c.t, os.CopyFS(cfg.DataDir, os.DirFS(c.Configs[i].DataDir)))
	return cfg
}

// accepted waits until all other nodes have accepted a node's process.
func (c *testCluster) accepted(i int) {
	c.t.Helper()
	testkit.Eventually(c.t, func() string {
		for _, other := range c.Nodes {
			if !c.Nodes[i].member.AcceptedBy(other.self.Name) {
				return other.Name() + " has not accepted " + c.Nodes[i].Name()
			}
		}
		return ""
	})
}

// TestOnlyOneCopyOfADirectoryRuns: of two copies, the one that ran first is the node from then on.
func TestOnlyOneCopyOfADirectoryRuns(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.Stop(2)
		clone, stale := c.copyDir(2), c.Configs[2]
		c.Configs[2] = c.copyDir(2)
		c.Start(2)
		c.accepted(2)

		clone.Advertise, clone.Listen = clone.Listen, testcluster.FreeAddr(t)
		wantText(t, failure(t, clone), "this data directory is") // a copy, or out of date if n3 answers late
		testkit.Must(t, c.Nodes[2].Err())

		c.StopAll()
		c.Start(1)
		wantText(t, failure(t, stale), "refused by node n2: this data directory is out of date", "manykv node replace")
		c.Stop(1)
		wantText(t, failure(t, stale), "refused by node n2") // although n2 is down

		c.Start(1)
		c.Start(2)
		testkit.Eventually(t, func() string {
			if !c.Nodes[2].member.AcceptedBy("n2") {
				return "n2 has not accepted the newest directory"
			}
			return ""
		})
	})
}

// TestACloneOfARunningNodeIsRefused: the clone lacks nothing, so only the original's answer to n1 reveals it.
func TestACloneOfARunningNodeIsRefused(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 2)
		c.Stop(1)
		cfg := c.copyDir(1)
		c.Start(1)
		c.accepted(1)
		original := c.Nodes[1]

		cfg.Advertise, cfg.Listen = cfg.Listen, testcluster.FreeAddr(t)
		clone, err := openParts(cfg) // it does not look for its original itself
		testkit.Must(t, err)
		defer func() { testkit.Must(t, clone.Close(t.Context())) }()
		b, err := os.ReadFile(original.dir.Path("processes.json"))
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(clone.dir.Path("processes.json"), b, 0o600))
		clone.processes, err = clone.dir.StartProcess(math.MaxUint32, clone.failDisk) // the original never gets ahead
		testkit.Must(t, err)
		clone.member = new(membership.Member)
		clone.initMember()
		close(clone.opened)
		if l, last := clone.processes.Lineage(0), c.Nodes[0].processes.Accepted(original.self.Server); !l.Includes(last) {
			t.Fatalf("the clone's lineage %v does not include %v", l, last)
		}

		ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
		defer cancel()
		wantText(t, fmt.Sprint(clone.member.Announce(ctx)), "refused by node n1", "this data directory is a copy")
		if got := c.Nodes[0].processes.Accepted(original.self.Server); got.ID != original.processes.ID() {
			t.Errorf("n1 has accepted %+v, want the original", got)
		}
		bucket(t, c.Client(c.ClientConfig()), "b") // needs the original
		testkit.Must(t, original.Err())
	})
}

// TestARestoredSnapshotIsRefused: the snapshot is from the node's last run, so only its journal is behind.
func TestARestoredSnapshotIsRefused(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 2)
		c.Stop(1)
		snapshot := c.copyDir(1)
		c.Start(1)
		const processes = "processes.json"
		b, err := os.ReadFile(filepath.Join(c.Configs[1].DataDir, processes))
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(filepath.Join(snapshot.DataDir, processes), b, 0o600))
		bucket(t, c.Client(c.ClientConfig()), "b") // needs n2's journal
		written := c.Nodes[1].logs.LastRecord()
		testkit.Eventually(t, func() string {
			testkit.Must(t, c.Nodes[0].processes.Save())
			if got := c.Nodes[0].processes.Saved(c.Nodes[1].self.Server).Record; got < written {
				return fmt.Sprintf("n1 knows record %d of n2, want %d", got, written)
			}
			return ""
		})
		c.Stop(1)
		wantText(t, failure(t, snapshot), "refused by node n1: this data directory is out of date")
	})
}

// TestANewProcessWaitsToBeAccepted: it neither sends Raft's messages to a node that has not checked it, nor confirms that node's reads.
func TestANewProcessWaitsToBeAccepted(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 2, nil)
		c.Start(0)
		n := c.Nodes[0]
		errs := []error{network{n}.Send("n2", transport.QueueControl, nil)}
		for _, method := range []byte{peer.MethodConfirm, peer.MethodLease} {
			_, err := n.handle(t.Context(), certs.Identity{Role: certs.RoleNode, Name: "n2"}, method, nil)
			errs = append(errs, err)
		}
		for i, err := range errs {
			if !errors.Is(err, errNotAccepted) {
				t.Errorf("message %d: got %v, want %v", i, err, errNotAccepted)
			}
		}
	})
}

// TestACopyFromBeforeJoiningEnds: the original has joined since, and the cluster takes the copy for it.
func TestACopyFromBeforeJoiningEnds(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1)
		second := c.join("n2")
		cfg := c.Configs[second]
		cfg.DataDir = t.TempDir()
		identity, err := os.ReadFile(filepath.Join(c.Configs[second].DataDir, "identity.json"))
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(filepath.Join(cfg.DataDir, "identity.json"), identity, 0o600))
		c.command(func(ctx context.Context, n *Node) error { return n.addNode(ctx, c.Configs[second].Listen) })
		c.placed("n1", "n2")

		cfg.Listen = testcluster.FreeAddr(t)
		wantText(t, failure(t, cfg), "this data directory is a copy")
	})
}
