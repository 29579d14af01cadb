package recovery

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// TestRestoredCopies: n1's directory is restored from an older copy than those of the others.
func TestRestoredCopies(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3, func(cfg *cluster.Config) { cfg.Shards, cfg.AutoSplit = 2, "off" })
		began := time.Now()
		files := create(t, c.client(), "files")
		c.caughtUp(0)
		c.Stop(0)
		old := copyOf(t, c.Configs[0].DataDir)
		c.Start(0)
		c.caughtUp(0)
		// Otherwise n3 would accept the copy's second start, and then take n1's own directory for the outdated one.
		testkit.Await(t, "n3 knows the second start of n1", func() bool { return knownStarts(t, c.Configs[2].DataDir, "n1") == 2 })
		c.Stop(2) // so that the writes need n1
		testkit.Must(t, files.SetMany(t.Context(), pairs(100, "late")))
		ended := time.Now()
		c.Stop(0)
		c.Stop(1)

		wantOutOfDate := func(evidence string, dirs ...string) {
			t.Helper()
			p := examine(t, dirs)
			if got := p.OutOfDate(); !slices.Equal(got, dirs[:1]) || !strings.Contains(p.Directories[0].Problem, evidence) {
				t.Errorf("got %+v, want that only the first is out of date: %s", p.Directories, evidence)
			}
			if i := slices.IndexFunc(p.Shards, func(s Shard) bool { return s.Complete }); i >= 0 {
				t.Errorf("got %+v, want no complete shard", p.Shards[i])
			}
			testkit.Must(t, p.Close())
		}
		wantOutOfDate("knows a later state", old, c.Configs[1].DataDir, c.Configs[2].DataDir)

		// The nodes restart, and add entries of their own. The copy is refused.
		own := c.Configs[0].DataDir
		c.Start(1)
		c.Start(2)
		c.caughtUp(1)
		c.Configs[0].DataDir = old
		if node, err := cluster.Open(c.Configs[0]); err == nil {
			testkit.Eventually(t, func() string {
				if node.Err() == nil {
					return "the copy still runs"
				}
				return ""
			})
			_ = node.Close(t.Context()) // it returns the refusal
		}
		c.Stop(1)
		c.Stop(2)
		wantOutOfDate("refused by node", old)

		p := examine(t, append(c.dirs(1, 2), own))
		for _, s := range p.Shards {
			for _, e := range []Entry{s.Last, s.Committed} {
				if !s.Complete || e.Written.Before(began) || e.Written.After(ended) {
					t.Errorf("got %+v, want a complete shard whose last write was between %v and %v", s, began, ended)
				}
			}
		}
		if i := slices.IndexFunc(p.Directories, func(d Directory) bool { return d.Problem != "" }); i >= 0 {
			t.Errorf("got %+v of a node's own directory", p.Directories[i])
		}
	})
}

// knownStarts returns how many starts of another node a directory has recorded.
func knownStarts(t *testing.T, dir, node string) uint64 {
	text, err := os.ReadFile(filepath.Join(dir, "processes.json"))
	testkit.Must(t, err)
	var processes struct {
		Peers map[string]struct{ Number uint64 }
	}
	testkit.Must(t, json.NewDecoder(bytes.NewReader(text)).Decode(&processes)) // a checksum follows
	for server, process := range processes.Peers {
		if strings.HasPrefix(server, node+"@") {
			return process.Number
		}
	}
	return 0
}

// TestOnlyTheJournalIsBehind: a copy from a node's last run knows all its starts.
func TestOnlyTheJournalIsBehind(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 2, func(cfg *cluster.Config) { cfg.Shards = 1 })
		files := create(t, c.client(), "files")
		c.Stop(0)
		old := copyOf(t, c.Configs[0].DataDir)
		c.Start(0)
		testkit.Must(t, files.SetMany(t.Context(), pairs(10, "late")))
		c.Stop(0)
		c.Start(0) // announces a journal that has the write
		c.caughtUp(0)
		c.Stop(0)
		c.Stop(1)
		processes, err := os.ReadFile(filepath.Join(c.Configs[0].DataDir, "processes.json"))
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(filepath.Join(old, "processes.json"), processes, 0o600))
		if p := examine(t, []string{old, c.Configs[1].DataDir}); !slices.Equal(p.OutOfDate(), []string{old}) {
			t.Errorf("got %+v, want that the first is out of date", p.Directories)
		}
	})
}
