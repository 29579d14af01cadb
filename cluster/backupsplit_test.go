package cluster

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/backup"
)

// TestBackupWhileAShardSplits: a shard splits after a backup has listed the shards, and the client learns of it before it
// scans that shard. The backup has the new shard's pairs.
func TestBackupWhileAShardSplits(t *testing.T) {
	t.Parallel()
	c := startSplittable(t, 3, 2)
	cl := c.client(c.clientConfig())
	b := bucket(t, cl, "files")
	pairs := somePairs(2000, "x")
	must(t, b.SetMany(t.Context(), pairs))
	cfg := backup.Config{Rate: 1 << 30}
	cfg.Watch = func(func() string) func() { // is called when the backup has its list of shards
		c.beginSplit(1)
		c.hasShards(3)
		eventually(t, 10*time.Second, func() string { // any refresh of the map does: a lost connection, a new leader
			if m, err := cl.Nodes(t.Context()); err != nil || len(m.Groups) != 3 {
				return fmt.Sprintf("the client has the map %+v, %v, want 3 shards", m, err)
			}
			return ""
		})
		return func() {}
	}
	made, err := cfg.Make(t.Context(), cl, io.Discard)
	must(t, err)
	for _, of := range made.Buckets {
		if of.Name == "files" && of.Pairs != int64(len(pairs)) {
			t.Errorf("the backup has %d pairs of %d, and no error", of.Pairs, len(pairs))
		}
	}
}
