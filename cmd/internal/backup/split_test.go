package backup_test

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
	"github.com/manykv/manykv/sharding"
)

// TestBackupWhileAShardSplits: a shard splits after a backup has listed the shards, and the client learns of it before it
// scans that shard. The backup has the new shard's pairs.
func TestBackupWhileAShardSplits(t *testing.T) {
	ctx, c := t.Context(), kvtest.Start(t)
	if err := c.CreateBucket(ctx, "files"); err != nil {
		t.Fatal(err)
	}
	pairs := make([]kv.Pair, 2000)
	for i := range pairs {
		pairs[i] = kv.Pair{Key: fmt.Sprint("k", i), Value: []byte("x")}
	}
	if err := openBucket(t, c, "files").SetMany(ctx, pairs); err != nil {
		t.Fatal(err)
	}
	cfg := backup.Config{Rate: 1 << 30}
	cfg.Watch = func(func() transfer.Progress) func() { // is called when the backup has its list of shards
		split(t, c, 1)
		return func() {}
	}
	made, err := cfg.Make(ctx, c, io.Discard)
	testkit.Must(t, err)
	if got, _ := made.Pairs(); got != int64(len(pairs)) {
		t.Errorf("the backup has %d pairs of %d, and no error", got, len(pairs))
	}
}

// split splits a shard, and waits until the client's map has the new one. A new cluster refuses splits until it has
// raised its format version.
func split(t *testing.T, c *client.Client, shard sharding.Shard) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
	defer cancel()
	before, err := c.Nodes(ctx)
	testkit.Must(t, err)
	var refusal error
	testkit.Eventually(t, func() string {
		m, err := c.Nodes(ctx)
		switch {
		case err != nil || m.Splitting() != nil:
		case len(m.Groups) > len(before.Groups):
			return ""
		default:
			_, refusal = c.SplitShard(ctx, shard)
		}
		return fmt.Sprintf("shard %d has not split; the last request returned %v", shard, refusal)
	})
}

// A follower is a process of its own, so it learns of a new shard from the parent's changes, before its map has it.
func TestChangesOfAShardThatAnotherClientSplitOff(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := testcluster.StartSingle(t, cluster.Open, func(_ int, cfg *cluster.Config) { cfg.Shards = 1 })
		cfg := c.ClientConfigAt(c.Nodes[0].Addr())
		follower := c.Client(cfg)
		split(t, c.Client(cfg), 1)
		_, err := follower.ShardChanges(t.Context(), 2, wire.FromNow, 1)
		testkit.Must(t, err)
	})
}
