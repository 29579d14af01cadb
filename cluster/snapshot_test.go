package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// smallJournal makes a node truncate its journal as early as possible.
func smallJournal(_ int, cfg *Config) { cfg.JournalBytes = MinJournalBytes }

// blocks returns n pairs of 64 KiB with consecutive numbers, beginning with from.
func blocks(from, n int, round string) []kv.Pair {
	pairs := make([]kv.Pair, n)
	for i := range pairs {
		head := fmt.Sprintf("%s of %d ", round, from+i)
		pairs[i] = kv.Pair{Key: fmt.Sprintf("block-%05d", from+i), Value: []byte(strings.Repeat(head, 64<<10/len(head)))}
	}
	return pairs
}

// fill writes n blocks in batches of 32.
func fill(t *testing.T, b *client.Bucket, n int, round string) {
	t.Helper()
	const batch = 32
	for from := 0; from < n; from += batch {
		testkit.Must(t, b.SetMany(t.Context(), blocks(from, min(batch, n-from), round)))
	}
}

// expectBlocks reads n blocks back.
func expectBlocks(t *testing.T, who string, b *client.Bucket, n int, round string) {
	t.Helper()
	const batch = 32
	for from := 0; from < n; from += batch {
		expect(t, who, b, blocks(from, min(batch, n-from), round))
	}
}

// sameHashes waits until all replicas of each shard have applied the same entry, and checks that
// their states are equal.
func (c *testCluster) sameHashes() {
	c.t.Helper()
	testkit.Eventually(c.t, func() string {
		for shard := range c.anyMap().Groups {
			if missing := c.differ(sharding.Shard(shard + 1)); missing != "" {
				return missing
			}
		}
		return ""
	})
}

func (c *testCluster) anyMap() *sharding.Map {
	for _, n := range c.Nodes {
		if n != nil {
			return n.currentMap()
		}
	}
	return nil
}

// differ returns how the replicas of a shard differ, or "".
func (c *testCluster) differ(shard sharding.Shard) string {
	var first *fsm.StateHash
	for i, n := range c.Nodes {
		if n == nil || n.replica(shard) == nil {
			continue
		}
		h, err := n.replica(shard).Data().Hash(c.t.Context())
		testkit.Must(c.t, err)
		switch {
		case first == nil:
			first = &h
		case first.Index != h.Index:
			return fmt.Sprintf("shard %d: n%d is at entry %d, another at %d", shard, i+1, h.Index, first.Index)
		case *first != h:
			c.t.Fatalf("shard %d at entry %d: n%d has %+v, another %+v", shard, h.Index, i+1, h, *first)
		}
	}
	return ""
}

// journalsCut waits until nodes that have got three times the journal's limit have truncated their journals.
func journalsCut(t *testing.T, nodes []*Node) {
	t.Helper()
	testkit.Eventually(t, func() string {
		for _, n := range nodes {
			if size := n.journalSize(); size.Journal > 2*MinJournalBytes {
				return fmt.Sprintf("the journal of %s has %d bytes", n.self.Name, size.Journal)
			}
		}
		return ""
	})
}

// While a node is down, three times the journal's limit is written. The others truncate their
// journals, so the node can catch up only by snapshots.
func TestNodeAwayWhileTheJournalIsCut(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	stores := []string{"wal", "boltdb"}
	if raceDetector {
		stores = stores[:1]
	}
	for _, store := range stores {
		t.Run(store, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := newCluster(t, 3, func(i int, cfg *Config) {
					smallJournal(i, cfg)
					cfg.LogStore = store
				})
				c.startAll()
				b := bucket(t, c.Client(c.ClientConfig()), "files")
				const away = 3 * MinJournalBytes / (64 << 10)
				fill(t, b, 32, "before")
				c.Stop(2)
				fill(t, b, away, "while away")
				journalsCut(t, c.Nodes[:2])
				c.Start(2)
				expectBlocks(t, "through the one that was away", c.through(2, "files"), away, "while away")
				c.sameHashes()
				installed := 0
				for _, s := range c.Nodes[2].Status().Shards {
					if s.Snapshot > 0 {
						installed++
					}
				}
				if installed == 0 {
					t.Error("n3 has no snapshot: it caught up by the log, which proves nothing")
				}
				// The installed state is durable, and so is everything applied after it.
				c.StopAll()
				c.startAll()
				b, err := c.Client(c.ClientConfig()).Bucket(t.Context(), "files")
				testkit.Must(t, err)
				expectBlocks(t, "after a restart of all", b, away, "while away")
				c.sameHashes()
			})
		})
	}
}

// The journal stays near its limit however much is written. Idle shards and the meta group do not
// hold it back.
func TestJournalStaysBounded(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(i int, cfg *Config) {
			smallJournal(i, cfg)
			cfg.Join, cfg.Shards = nil, 4
		})
		c.Start(0)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		one := blocks(0, 1, "x")
		for range 6 * MinJournalBytes / (64 << 10) { // six times the limit, into one shard
			testkit.Must(t, b.SetMany(t.Context(), one))
		}
		n := c.Nodes[0]
		testkit.Eventually(t, func() string {
			if size := n.journalSize(); size.Journal > 3*MinJournalBytes/2 {
				return fmt.Sprintf("the journal has %d bytes, its limit is %d", size.Journal, MinJournalBytes)
			}
			if disk := dirBytes(t, filepath.Join(c.Configs[0].DataDir, "journal")); disk > 4*MinJournalBytes {
				return fmt.Sprintf("the journal takes %d bytes of disk, want at most %d", disk, 4*MinJournalBytes)
			}
			return ""
		})
		c.Stop(0)
		c.Start(0)
		expect(t, "after a restart", c.through(0, "files"), one)
	})
}

// TestJournalIsCutAfterAStart: the first attempt comes before the node knows what is committed, and
// no later write triggers another.
func TestJournalIsCutAfterAStart(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) {
			cfg.Join, cfg.Shards = nil, 4
			cfg.JournalBytes = 8 * MinJournalBytes
		})
		c.Start(0)
		const blockCount = 3 * MinJournalBytes / (64 << 10)
		fill(t, bucket(t, c.Client(c.ClientConfig()), "files"), blockCount, "x")
		c.Stop(0)
		c.Configs[0].JournalBytes = MinJournalBytes
		c.Start(0)
		testkit.EventuallyWithin(t, longLimit, func() string {
			if size := c.Nodes[0].journalSize(); size.Journal > MinJournalBytes {
				return fmt.Sprintf("the journal has %d bytes, of which %d are needed; want at most %d", size.Journal, size.Live, MinJournalBytes)
			}
			return ""
		})
		b, err := c.Client(c.ClientConfig()).Bucket(t.Context(), "files")
		testkit.Must(t, err)
		expectBlocks(t, "after the cut", b, blockCount, "x")
	})
}

// dirBytes returns the total size of the files in a directory.
func dirBytes(t *testing.T, dir string) (sum int64) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testkit.Must(t, err)
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, os.ErrNotExist) { // deleted meanwhile
			continue
		}
		testkit.Must(t, err)
		sum += info.Size()
	}
	return sum
}
