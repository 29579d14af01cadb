package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

func examine(t testing.TB, dirs []string) *Plan {
	t.Helper()
	p, err := Examine(t.Context(), dirs, Options{}, &Progress{})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, p.Close()) })
	return p
}

// TestASurvivorBecomesACluster: only one of three nodes is left.
func TestASurvivorBecomesACluster(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		cl := c.client()
		files := create(t, cl, "files")
		before, after := pairs(500, "before"), pairs(500, "after")
		testkit.Must(t, files.SetMany(t.Context(), before))
		testkit.Must(t, files.Expiring(time.Hour).Set(t.Context(), "expires", []byte("1")))
		_, version, _, err := files.GetVersion(t.Context(), "before-1")
		testkit.Must(t, err)
		token := tokenOf(t, files)
		for err = kv.ErrUnknown; errors.Is(err, kv.ErrUnknown); {
			err = cl.SetOrdered(t.Context(), "files", true)
		}
		testkit.Must(t, err)
		c.Stop(2)
		testkit.Must(t, files.SetMany(t.Context(), after))
		if _, err := Examine(t.Context(), c.dirs(0), Options{}, &Progress{}); !errors.Is(err, cluster.ErrInUse) {
			t.Errorf("a running node: got %v, want that it is in use", err)
		}
		c.caughtUp(0)
		c.Stop(1)
		lost, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, unknown := files.Increment(lost, "counter", 1)
		if unknown == nil {
			t.Fatal("a minority has acknowledged a write")
		}
		c.Stop(0)

		p := examine(t, c.dirs(0))
		for _, s := range p.Shards {
			if s.From != c.Configs[0].DataDir || s.Complete || s.Survivors != 1 || s.Replicas != 3 || time.Since(s.Last.Written) > time.Hour {
				t.Errorf("got %+v, want one of three replicas, with the time of its last entry", s)
			}
		}
		// The new cluster has the old one's name and address, so that clients that get new certificates go on.
		n := build(t, p, testcluster.Name, []string{c.Configs[0].Listen})
		b := bucket(t, n.client(), "files")
		expect(t, b, slices.Concat(before, after), nil)
		if got, err := b.CountRange(t.Context(), kv.Range{From: "after-", To: "before."}); err != nil || got != len(before)+len(after) {
			t.Errorf("got %d keys in a range, %v, want %d", got, err, len(before)+len(after))
		}
		strangers(t, c, n)
		goesOn(t, c, n, unknown, cl)
		if _, got, _, err := b.GetVersion(t.Context(), "before-1"); err != nil || got != version {
			t.Errorf("got version %d, %v, want %d as before", got, err, version)
		}
		items, err := b.Items(t.Context(), []string{"expires"})
		testkit.Must(t, err)
		if left := items[0].TTL; left <= 0 || left > time.Hour {
			t.Errorf("got a TTL of %v, want what was left of an hour", left)
		}
		// A watch that has missed events of the lost nodes must not go on as if there had been none.
		if e := firstEvent(t, b, token); e.Kind != kv.EventReset {
			t.Errorf("got event %v of a watch that continues, want a reset", e.Kind)
		}
		newest, err := b.CompareAndSwap(t.Context(), "before-1", version, []byte("swapped"))
		if err != nil || newest < numbering.Leap {
			t.Errorf("got version %d, %v, want one that no lost node can have given", newest, err)
		}
		grow(t, n)
		expect(t, b, after, nil)
	})
}

// goesOn checks that a client of the old cluster that gets certificates for the new one can
// determine the outcome of its last write, and that this write is applied only once.
func goesOn(t *testing.T, old *testCluster, n *recovered, unknown error, cl *client.Client) {
	t.Helper()
	for _, file := range []string{"ca.crt", "client.key", "client.crt"} {
		text, err := os.ReadFile(filepath.Join(n.Dir, certsDir, file))
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(filepath.Join(old.Dir, "certs", file), text, 0o600))
	}
	want := int64(0)
	if errors.Is(unknown, kv.ErrUnknown) { // nearly always
		want = 1
		if value, err := cl.Retry(t.Context(), unknown); err != nil || value != want {
			t.Errorf("the last write, sent again: got %d, %v, want %d", value, err, want)
		}
	}
	value, err := bucket(t, cl, "files").Increment(t.Context(), "counter", 1)
	if err != nil || value != want+1 {
		t.Errorf("the next write: got %d, %v, want %d", value, err, want+1)
	}
}

// tokenOf returns the token of a change.
func tokenOf(t testing.TB, b *client.Bucket) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
	defer cancel()
	for e, err := range b.Watch(ctx, client.WatchOptions{Present: true}) {
		testkit.Must(t, err)
		if e.Kind == kv.EventReady {
			return e.Token()
		}
	}
	t.Fatal("a watch ended without a token")
	return ""
}

func firstEvent(t testing.TB, b *client.Bucket, from string) client.Event {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
	defer cancel()
	for e, err := range b.Watch(ctx, client.WatchOptions{From: from}) {
		testkit.Must(t, err)
		return e
	}
	t.Fatal("a watch ended without an event")
	return client.Event{}
}

// strangers checks that a node and a client of the old cluster cannot connect to the new one.
func strangers(t *testing.T, old *testCluster, n *recovered) {
	t.Helper()
	cfg := old.Configs[1]
	cfg.Join = []string{n.Configs[0].Listen}
	node, err := cluster.Open(cfg)
	testkit.Must(t, err)
	defer func() { testkit.Must(t, node.Close(t.Context())) }()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, err = client.Open(ctx, old.ClientConfigAt(n.Configs[0].Listen))
	if err == nil {
		t.Error("a client of the old cluster was let in")
	}
	if err := n.client().AddNode(ctx, cfg.Listen); err == nil {
		t.Error("a node of the old cluster was added")
	}
	if m := mapOf(t, n.client()); len(m.Nodes) != 1 {
		t.Errorf("got nodes %v, want only the new one", m.Nodes)
	}
}

// grow starts a node that joins by itself, as pods do, and waits until it has a replica of each shard.
func grow(t *testing.T, n *recovered) {
	t.Helper()
	certs := filepath.Join(n.Dir, certsDir)
	testkit.Must(t, pki.IssueNode(certs, "n2", nil))
	cfg := n.addNode("n2", testcluster.FreeAddr(t), []string{n.Configs[0].Listen})
	cfg.AutoJoin, cfg.BootstrapExpect = true, 3
	n.Start(1)
	waitForReplicas(t, n.client(), 2)
}

// waitForReplicas waits until each shard has the given number of replicas.
func waitForReplicas(t testing.TB, cl *client.Client, want int) {
	t.Helper()
	testkit.Eventually(t, func() string {
		m := mapOf(t, cl)
		fewest := len(m.Meta.Replicas)
		for i := range m.Groups {
			fewest = min(fewest, len(m.Groups[i].Replicas))
		}
		if fewest < want {
			return fmt.Sprintf("got shards with %d replicas, want %d", fewest, want)
		}
		return ""
	})
}

// TestShardsFromSeveralSurvivors: two of five nodes are left, and one of these stopped earlier.
// Each has some of the shards.
func TestShardsFromSeveralSurvivors(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 5, func(cfg *cluster.Config) { // with the other kind of log
			cfg.Shards, cfg.AutoSplit = 5, "off"
			cfg.LogStore = "boltdb"
		})
		cl := c.client()
		files := create(t, cl, "files")
		early, late := pairs(300, "early"), pairs(300, "late")
		testkit.Must(t, files.SetMany(t.Context(), early))
		old := mapOf(t, cl)
		_, id := files.ID()
		c.caughtUp(4)
		c.Stop(4)
		testkit.Must(t, files.SetMany(t.Context(), late))
		c.caughtUp(3)
		for i := range 4 {
			c.Stop(i)
		}

		p := examine(t, c.dirs(4, 3))
		// on returns for which keys a node has the shard.
		on := func(nodes ...sharding.NodeID) func(key string) bool {
			return func(key string) bool {
				g := old.Group(old.ShardOfKey(id, key))
				return slices.ContainsFunc(nodes, g.Holds)
			}
		}
		for _, s := range p.Shards {
			g, want := old.Group(s.Shard), ""
			switch {
			case s.Shard == sharding.Meta && s.From == c.Configs[4].DataDir: // nothing needs to be written there after n5 has stopped
				want = s.From
			case g.Holds("n4"):
				want = c.Configs[3].DataDir
			case g.Holds("n5"):
				want = c.Configs[4].DataDir
			}
			if s.From != want || s.Complete != (g.Holds("n4") && g.Holds("n5") && len(g.Replicas) == 3) {
				t.Errorf("shard %d on %v: got %+v, want the replica in %q", s.Shard, g.Replicas, s, want)
			}
		}
		if len(p.Lost()) == 0 {
			t.Fatalf("got no lost shard, want some that only lost nodes had")
		}
		n := build(t, p, "new", []string{testcluster.FreeAddr(t), testcluster.FreeAddr(t)})
		cl = n.client()
		b := bucket(t, cl, "files")
		expect(t, b, early, on("n4", "n5"))
		expect(t, b, late, on("n4"))
		testkit.Must(t, b.SetMany(t.Context(), late)) // lost shards serve again
		waitForReplicas(t, cl, 2)
		expect(t, b, late, nil)
	})
}

func TestTTLsCountUntilTheRecovery(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		tokens := create(t, c.client(), "tokens")
		testkit.Must(t, tokens.Expiring(time.Hour).Set(t.Context(), "long", []byte("1")))
		time.Sleep(time.Second) // the nodes compare their clocks
		testkit.Must(t, tokens.Expiring(3*time.Second).Set(t.Context(), "short", []byte("1")))
		expired := time.After(6 * time.Second)
		c.caughtUp(0)
		for i := range 3 {
			c.Stop(i)
		}
		p := examine(t, c.dirs(0))
		<-expired
		b := bucket(t, build(t, p, testcluster.Name, []string{c.Configs[0].Listen}).client(), "tokens")
		got, err := b.GetMany(t.Context(), []string{"short", "long"})
		testkit.Must(t, err)
		if got[0] != nil || got[1] == nil {
			t.Errorf("got the pairs %v and %v, want only the second", got[0], got[1])
		}
	})
}
