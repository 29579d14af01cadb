package cluster

import (
	"context"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func hashChange(key string, size int) kv.Change {
	return kv.Change{Key: key, Do: kv.ChangeSet, Type: kv.TypeHash, Value: kv.AppendHash(nil, []kv.Field{{Name: []byte("f"), Value: make([]byte, size)}})}
}

// singleNode starts a cluster of one node, and returns it with a client.
func singleNode(t *testing.T) (*testCluster, *client.Client) {
	c := newCluster(t, 1, nil)
	c.startAll()
	return c, c.Client(c.ClientConfig())
}

// TestScansHaveTheType: a scan continues in the shard that was split off.
func TestScansHaveTheType(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, cl := singleNode(t)
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
		defer cancel()
		b := bucket(t, cl, "files")
		before, err := cl.Nodes(ctx)
		testkit.Must(t, err)
		_, err = cl.SplitShard(ctx, before.Groups[0].Shard)
		testkit.Must(t, err)
		var changes []kv.Change
		for _, p := range somePairs(200, "") {
			changes = append(changes, hashChange(p.Key, 1))
		}
		testkit.Must(t, b.ChangeMany(ctx, changes))
		hashes := 0
		for _, g := range before.Groups {
			scan, err := cl.ScanShardOf(ctx, before, g.Shard)
			testkit.Must(t, err)
			for more := true; more; {
				page, err := scan.Next(ctx, 1<<20)
				testkit.Must(t, err)
				for _, p := range page {
					if p.Type == kv.TypeHash && p.Expires.IsZero() {
						hashes++
					}
				}
				more = len(page) > 0
			}
			scan.Close()
		}
		if hashes != len(changes) {
			t.Errorf("got %d hashes, want %d", hashes, len(changes))
		}
	})
}
