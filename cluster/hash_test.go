package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func hashChange(key string, size int) kv.Change {
	return kv.Change{Key: key, Do: kv.ChangeSet, Type: kv.TypeHash, Value: kv.AppendHash(nil, []kv.Field{{Name: []byte("f"), Value: make([]byte, size)}})}
}

// clusterAt starts one node that allows a format version, and waits until it has that version.
func clusterAt(t *testing.T, version int) (*testCluster, *client.Client) {
	c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.ClusterVersion = version })
	c.startAll()
	testkit.Eventually(t, func() string { return c.versions(version) })
	return c, c.Client(c.ClientConfig())
}

func TestHashesNeedTheirFormatVersion(t *testing.T) {
	t.Parallel()
	c, cl := clusterAt(t, kv.HashesVersion-1)
	for _, b := range []*client.Bucket{bucket(t, cl, "files"), c.through(0, "files")} {
		for _, hash := range []kv.Change{hashChange("small", 1), hashChange("in pieces", 1<<20)} {
			_, err := b.Change(t.Context(), hash)
			failed, ok := errors.AsType[*kv.BatchError](err)
			if !ok || failed.Outcomes[0] != kv.OutcomeNotApplied || !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), "needs format version 8") {
				t.Errorf("%s: got %v, want that it is not applied and needs format version 8", hash.Key, err)
			}
			if there, err := b.Exists(t.Context(), hash.Key); there || err != nil {
				t.Errorf("%s exists: %t, %v", hash.Key, there, err)
			}
		}
	}
}

// TestScansHaveTheType: a scan continues in the shard that was split off, and a released client gets no hash.
func TestScansHaveTheType(t *testing.T) {
	t.Parallel()
	c, cl := clusterAt(t, kv.HashesVersion)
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
	_, err = c.scanLanes(ctx, c.Nodes[0].Coordinator(), 0)
	if !errors.Is(err, kv.ErrInvalid) || errors.Is(err, client.ErrScanGone) || !strings.Contains(err.Error(), "the cluster has hashes") {
		t.Errorf("a released client: got %v, want a final error about hashes", err)
	}
}
