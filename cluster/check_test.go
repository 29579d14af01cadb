package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// damageJournal flips a bit in each copy of a value in a node's journal.
func (c *testCluster) damageJournal(i int, value []byte) {
	paths, _ := filepath.Glob(filepath.Join(c.Configs[i].DataDir, "journal", "*"))
	for _, path := range paths {
		content, err := os.ReadFile(path)
		testkit.Must(c.t, err)
		for at := 0; bytes.Contains(content[at:], value); at++ {
			at += bytes.Index(content[at:], value)
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			testkit.Must(c.t, err)
			_, err = f.WriteAt([]byte{value[0] ^ 1}, int64(at))
			testkit.Must(c.t, errors.Join(err, f.Close()))
		}
	}
}

// checkNode runs a check and returns its result.
func (c *testCluster) checkNode(i int) coordinator.Check {
	n := c.Nodes[i]
	number, err := c.Client(c.ClientConfig()).StartCheck(c.t.Context(), sharding.NodeID(n.Name()))
	testkit.Must(c.t, err)
	testkit.Await(c.t, "the end of the check", func() bool { return n.briefStatus().Check.Last.Number == number })
	return n.briefStatus().Check.Last
}

// A single node has no other replica from which it could be repaired.
func TestDamageInAppliedEntriesCostsNothing(t *testing.T) {
	testkit.Slow(t)
	for _, store := range []string{raftlog.StoreWAL, raftlog.StoreBolt} {
		t.Run(store, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.LogStore, cfg.JournalBytes = store, 8<<20 })
				c.startAll()
				b, pairs := bucket(t, c.Client(c.ClientConfig()), "files"), somePairs(2, "a value")
				testkit.Must(t, b.SetMany(t.Context(), pairs[:1]))
				c.damageJournal(0, pairs[0].Value)
				if got := c.checkNode(0); got.Damaged == 0 || got.Error != "" {
					t.Errorf("got %+v, want that the check finds the damage", got)
				}
				c.awaitLogged(0, "journal truncated")
				if got := c.checkNode(0); got.Damaged != 0 || got.Error != "" {
					t.Errorf("got %+v, want that the damage is gone", got)
				}
				testkit.Must(t, b.SetMany(t.Context(), pairs[1:]))
				for range 2 {
					c.Stop(0)
					c.damageJournal(0, pairs[1].Value)
					c.Start(0)
					expect(t, "after a restart", b, pairs)
				}
				c.awaitLogged(0, "a snapshot has replaced damaged log entries")
			})
		})
	}
}

// Only n1 and n2 have two writes, and each loses one. n1 and n3 must not continue without n2.
func TestReplicaWithALostEntryWaitsForTheLastCopy(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Shards, cfg.JournalBytes = 1, 8<<20 })
		c.startAll()
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		pairs, unflushed := somePairs(2, "a value"), []string{t.TempDir(), t.TempDir()}
		store := func(i int) string { return filepath.Join(c.Configs[i].DataDir, datadir.StoreDir) }
		for i := range 2 {
			c.Stop(i)
			testkit.Must(t, os.CopyFS(unflushed[i], os.DirFS(store(i))))
			c.Start(i)
		}
		c.Stop(2)
		testkit.Must(t, b.SetMany(t.Context(), pairs[:1]))
		testkit.Must(t, b.SetMany(t.Context(), pairs[1:]))
		for i := range 2 {
			c.Stop(i)
			testkit.Must(t, errors.Join(os.RemoveAll(store(i)), os.Rename(unflushed[i], store(i)))) // as after a crash
			c.damageJournal(i, pairs[i].Value)
		}
		c.Start(2)
		for restart := range 2 { // the second start finds only a tombstone
			if restart > 0 {
				c.Stop(0)
			}
			c.Start(0)
			testkit.Eventually(t, func() string {
				r := c.Nodes[0].replica(1)
				if r == nil {
					return "the replica is not open"
				}
				if s := r.Status(); s.Damage == nil || s.Damage.Waiting == "" || s.Term != 0 {
					return fmt.Sprintf("got %+v, want a replica that waits outside its group", s)
				}
				return ""
			})
		}
		c.Start(1)
		testkit.Await(t, "the repair", func() bool {
			r := c.Nodes[0].replica(1)
			return r != nil && r.Can().Serve
		})
		c.awaitLogged(1, "restored from other nodes")
		c.Stop(1)
		expect(t, "after the repair", b, pairs)
	})
}

func TestRunningReplicaTrimsALostEntry(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Shards, cfg.JournalBytes = 4, 512<<20 })
		c.startAll()
		b, pairs := bucket(t, c.Client(c.ClientConfig()), "files"), somePairs(1, "a value")
		testkit.Must(t, b.SetMany(t.Context(), pairs))
		for i := range 36 { // more than the journal's cache holds
			testkit.Must(t, b.SetMany(t.Context(), []kv.Pair{{Key: fmt.Sprint(i), Value: make([]byte, 1<<20)}}))
		}
		c.damageJournal(0, pairs[0].Value)
		c.checkNode(0)
		c.awaitLogged(0, "a snapshot has replaced damaged log entries")
		expect(t, "after the check", b, pairs)
	})
}
