//go:build linux

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
)

const (
	// smallDisk is the documented minimum.
	smallDisk = 256 << 20
	// stopTime is how long a node of the release may take to stop on a full disk.
	stopTime = time.Minute
	// maxWedgeAttempts allows for a release that stops before it has committed the TTLs, or leaves a node behind.
	maxWedgeAttempts = 6
)

// wedged is a stopped cluster that the release cannot start again.
type wedged struct {
	cluster  *testbed.Cluster
	dir      string
	keys     []string
	outcomes []kv.Outcome // the outcome of the new TTL for each key
}

// wedge fills the disks of a new cluster of the release, and gives all values a TTL. Only the release runs, so
// an error says nothing about this version.
func (p *pair) wedge(t *testing.T, tag string, valueBytes int) (*wedged, error) {
	dir := withSmallDisks(t)
	c := formIn(t, testbed.Setup{Program: p.release, Dir: dir, Nodes: nodes, Env: []string{"MANYKV_MEMORY=512MiB"}})
	defer func() { testkit.Must(t, testbed.KillNodes(c.Nodes...)) }()
	b := taggedBucket(t, c)
	for _, node := range c.Nodes {
		node.ExpectExit() // one of the release may not even survive the filling
	}
	keys, err := fillDisks(t, b, tag, valueBytes)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(t.Context(), testbed.RequestTime)
	defer cancel()
	if tag == "" {
		err = b.ChangeMany(ctx, expire(keys, day))
	} else {
		_, err = b.Change(ctx, expire(keys, day)...)
	}
	t.Logf("a TTL for %d values of %d bytes: %v", len(keys), valueBytes, err)
	outcomes := slices.Repeat([]kv.Outcome{kv.OutcomeApplied}, len(keys))
	if batch, ok := errors.AsType[*kv.BatchError](err); ok {
		outcomes = batch.Outcomes
	} else if err != nil {
		return nil, err
	}
	if err := awaitStop(c); err != nil {
		return nil, err
	}
	testkit.Must(t, testbed.KillNodes(c.Nodes...))
	for _, node := range c.Nodes { // a restart must not help
		testkit.Must(t, node.Start())
		node.ExpectExit()
	}
	return &wedged{cluster: c, dir: dir, keys: keys, outcomes: outcomes}, awaitStop(c)
}

// wedgeWithoutLag is wedge, but fails if the release has left a node behind: one that lacks a value, or entries that
// another node has truncated. If no node has room, such a cluster may need larger disks (docs/decisions/0042).
func (p *pair) wedgeWithoutLag(t *testing.T, tag string, valueBytes int) (*wedged, error) {
	w, err := p.wedge(t, tag, valueBytes)
	if err != nil {
		return nil, err
	}
	needed := make(map[uint32]uint64)          // by shard: the index that every log must reach
	ends := make(map[string]map[uint32]uint64) // by node and shard: the last index
	for _, node := range w.cluster.Nodes {
		last := make(map[uint32]uint64)
		ends[node.Name] = last
		testkit.Must(t, raftlog.Read(raftlog.Config{Dir: node.Dir}, func(shard uint32, _ uint64, e *raft.Log) error {
			switch {
			case len(e.Data) >= valueBytes:
				needed[shard] = max(needed[shard], e.Index)
			case last[shard] == 0:
				needed[shard] = max(needed[shard], e.Index-1)
			}
			last[shard] = e.Index
			return nil
		}))
	}
	for name, last := range ends {
		for shard, index := range needed {
			if last[shard] < index {
				return nil, fmt.Errorf("%s is behind: its log of shard %d ends at %d, want at least %d", name, shard, last[shard], index)
			}
		}
	}
	return w, nil
}

// withSmallDisks returns a folder for a cluster in which each node has a small file system.
func withSmallDisks(t *testing.T) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount small file systems")
	}
	dir := t.TempDir()
	for i := range nodes {
		disk := filepath.Join(dir, testbed.NodeName(i))
		testkit.Must(t, os.Mkdir(disk, 0o700))
		testkit.Must(t, syscall.Mount("manykv-test", disk, "tmpfs", 0, fmt.Sprintf("size=%d,mode=700", smallDisk)))
		t.Cleanup(func() { testkit.Must(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
	}
	return dir
}

// leaveFree shrinks a small file system until it has so many bytes free.
func leaveFree(t *testing.T, disk string, bytes int64) {
	t.Helper()
	var fs syscall.Statfs_t
	testkit.Must(t, syscall.Statfs(disk, &fs))
	resize(t, disk, min(int64(fs.Blocks-fs.Bfree)*fs.Bsize+bytes, smallDisk))
}

// removeUnfinishedTables frees the several MiB that a node would otherwise gain when it opens its store.
func removeUnfinishedTables(t *testing.T, disk string) {
	t.Helper()
	resize(t, disk, 2*smallDisk)
	db, err := pebble.Open(filepath.Join(disk, "store"), &pebble.Options{DisableWAL: true, DisableAutomaticCompactions: true})
	testkit.Must(t, err)
	testkit.Must(t, db.Close())
}

func resize(t *testing.T, disk string, size int64) {
	t.Helper()
	testkit.Must(t, syscall.Mount("manykv-test", disk, "tmpfs", syscall.MS_REMOUNT, fmt.Sprintf("size=%d", size)))
}

// fillDisks sets values until the disks stay full, and returns the keys that were acknowledged.
func fillDisks(t *testing.T, b *client.Bucket, tag string, valueBytes int) (keys []string, _ error) {
	t.Helper()
	const batchBytes, refusals, pause = 2 << 20, 3, 2 * time.Second // compactions make room for a while
	for n, refused := 0, 0; refused < refusals; {
		pairs := make([]kv.Pair, max(1, batchBytes/valueBytes))
		for i := range pairs {
			key := fmt.Sprint(tag, n)
			pairs[i] = kv.Pair{Key: key, Value: valueOf(key, valueBytes)}
			n++
		}
		err := b.SetMany(t.Context(), pairs)
		if errors.Is(err, kv.ErrNoSpace) {
			refused++
			time.Sleep(pause)
			continue
		}
		if err != nil {
			return nil, err
		}
		refused = 0
		for _, pair := range pairs {
			keys = append(keys, pair.Key)
		}
	}
	return keys, nil
}

// awaitStop waits until a majority of the nodes has stopped.
func awaitStop(c *testbed.Cluster) error {
	for began := time.Now(); time.Since(began) < stopTime; time.Sleep(10 * time.Millisecond) {
		running := slices.DeleteFunc(slices.Clone(c.Nodes), func(node *testbed.Node) bool { return node.Gone(0) })
		if 2*len(running) <= len(c.Nodes) {
			return nil
		}
	}
	return errors.New("most nodes of the release still run: nothing is proved")
}
