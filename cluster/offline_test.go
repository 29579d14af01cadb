package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/sharding"
)

// dump returns the lines of a node's log.
func dump(t *testing.T, dir string, o DumpOptions) (lines []datadir.LogLine) {
	t.Helper()
	var out bytes.Buffer
	left, err := DumpLog(dir, o, &out)
	testkit.Must(t, err)
	if o.All && left > 0 {
		t.Errorf("%d entries are left out of all", left)
	}
	for d := json.NewDecoder(&out); d.More(); {
		var line datadir.LogLine
		testkit.Must(t, d.Decode(&line))
		lines = append(lines, line)
	}
	return lines
}

func TestARestingNodeIsRead(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"wal", "boltdb"} {
		t.Run(store, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join, cfg.LogStore = nil, store })
				c.Start(0)
				b := bucket(t, c.Client(c.ClientConfig()), "files")
				pairs := somePairs(100, "alone")
				testkit.Must(t, b.SetMany(t.Context(), pairs))
				dir := c.Configs[0].DataDir
				if _, err := DumpLog(dir, DumpOptions{}, os.Stderr); err == nil || !strings.Contains(err.Error(), "in use by another process") {
					t.Errorf("a running node: %v, want that it is in use", err)
				}
				if _, err := HashStore(t.Context(), dir, nil); err == nil || !strings.Contains(err.Error(), "in use by another process") {
					t.Errorf("a running node: %v, want that it is in use", err)
				}
				var live []ShardHash
				for s := range sharding.Shard(3) {
					h, err := c.Nodes[0].replica(s).Machine().Hash(t.Context())
					testkit.Must(t, err)
					live = append(live, ShardHash{Shard: s, Index: h.Index, Rows: h.Rows})
				}
				c.Stop(0)

				keys := make(map[string]bool)
				bounds := make(map[sharding.Shard]uint64)
				for _, line := range dump(t, dir, DumpOptions{}) { // it finds the log store
					if !line.Committed || line.Index != bounds[line.Shard]+1 || line.Error != "" {
						t.Errorf("after entry %d of shard %d: got %+v, want the next, committed", bounds[line.Shard], line.Shard, line)
					}
					bounds[line.Shard] = line.Index
					for _, p := range line.Pairs {
						keys[*p.Key] = true
					}
				}
				if len(keys) != len(pairs) {
					t.Errorf("got %d keys, want %d", len(keys), len(pairs))
				}
				one := sharding.Shard(1)
				for _, line := range dump(t, dir, DumpOptions{LogStore: store, Shard: &one, From: 2, To: 3}) {
					if line.Shard != 1 || line.Index < 2 || line.Index > 3 {
						t.Errorf("got %+v, want entries 2 and 3 of shard 1", line)
					}
				}

				hashes, err := HashStore(t.Context(), dir, nil)
				testkit.Must(t, err)
				if len(hashes) != len(live) {
					t.Fatalf("got %+v, want the hashes of %d shards", hashes, len(live))
				}
				for i, h := range hashes {
					if h.Shard != live[i].Shard || h.Index < live[i].Index || h.Rows < live[i].Rows || h.Index != bounds[h.Shard] {
						t.Errorf("got %+v, want as much as while it ran, %+v, and all of the log", h, live[i])
					}
				}
				again, err := HashStore(t.Context(), dir, &one)
				if err != nil || len(again) != 1 || again[0] != hashes[1] {
					t.Errorf("got %+v, %v, want %+v again: reading changes nothing", again, err, hashes[1])
				}
				// Reading the directory must not damage the node.
				c.Start(0)
				expect(t, "after it was read", c.through(0, "files"), pairs)
			})
		})
	}
}

// TestEntriesBeyondTheStateAreNotKnownToBeCommitted also checks that they are shown on request.
func TestEntriesBeyondTheStateAreNotKnownToBeCommitted(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Join, cfg.Shards = nil, 1 })
		c.Start(0)
		b := bucket(t, c.Client(c.ClientConfig()), "files")
		testkit.Must(t, b.SetMany(t.Context(), somePairs(10, "flushed")))
		c.Stop(0)
		committed := len(dump(t, c.Configs[0].DataDir, DumpOptions{}))
		store := filepath.Join(c.Dir, "store")
		testkit.Must(t, os.CopyFS(store, os.DirFS(filepath.Join(c.Configs[0].DataDir, datadir.StoreDir))))
		c.Start(0)
		b, err := c.Client(c.ClientConfig()).Bucket(t.Context(), "files")
		testkit.Must(t, err)
		testkit.Must(t, b.SetMany(t.Context(), somePairs(10, "lost by the state")))
		c.Stop(0)
		// Restore the earlier state, as if the node had crashed before it flushed anything.
		testkit.Must(t, errors.Join(os.RemoveAll(filepath.Join(c.Configs[0].DataDir, datadir.StoreDir)), os.Rename(store, filepath.Join(c.Configs[0].DataDir, datadir.StoreDir))))
		if got := len(dump(t, c.Configs[0].DataDir, DumpOptions{})); got != committed {
			t.Errorf("got %d entries known to be committed, want the %d of before", got, committed)
		}
		later := 0
		for _, line := range dump(t, c.Configs[0].DataDir, DumpOptions{All: true}) {
			if !line.Committed {
				later++
			}
		}
		if later == 0 {
			t.Error("got none that is not known to be committed, want those of the second round")
		}
	})
}

func TestWhatIsNoNodesDirectoryIsRefused(t *testing.T) {
	dir := t.TempDir()
	if _, err := DumpLog(dir, DumpOptions{}, os.Stderr); err == nil || !strings.Contains(err.Error(), "has no identity.json") {
		t.Errorf("of an empty directory: %v", err)
	}
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "identity.json"), []byte("nonsense that is long enough"), 0o600))
	if _, err := HashStore(t.Context(), dir, nil); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("of a damaged identity: %v", err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("got %v, %v, want no new files in a directory that is not a node's", entries, err)
	}
}
