//go:build linux

package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// unbounded is the newest release that applies any change of TTLs in one step, however many bytes it rewrites.
const unbounded = "02f154fd"

const (
	day = 24 * time.Hour
	// nodeMemory is the documented need for large values.
	nodeMemory = 1 << 30
	// closedTime is how long nodes without room may wait for each other before they begin to apply their logs:
	// two minutes in the state dropping, and one in voting (docs/decisions/0042).
	closedTime = 3 * time.Minute
)

// stuck has the release stop on entries that it cannot apply, and this version continue with the same directories.
func (p *pair) stuck(t *testing.T) {
	t.Run("Memory", p.stuckOnMemory)
	t.Run("Disk", func(t *testing.T) { p.stuckOnDisk(t, "", 100_000, 0) })
	t.Run("DiskOfAMajority", func(t *testing.T) { p.stuckOnDisk(t, "", 100_000, 2) })
	t.Run("DiskOfAll", func(t *testing.T) { p.stuckOnDisk(t, "", 100_000, nodes) })
	t.Run("DiskInOneChange", func(t *testing.T) { p.stuckOnDisk(t, "{a}", 1<<20, 0) })
}

// stuckOnMemory commits a change that rewrites more than the 4 GiB that fit into a batch of the store. It kills the
// release as soon as that applies the change, which would take 9 GiB of memory and end in a panic.
func (p *pair) stuckOnMemory(t *testing.T) {
	const values, changes = 24, 520
	c := formIn(t, testbed.Setup{Program: p.release, Dir: t.TempDir(), Nodes: 1, Env: []string{fmt.Sprint("MANYKV_MEMORY=", nodeMemory)}})
	node, b := c.Nodes[0], taggedBucket(t, c)
	keys := storeLarge(t, b, "{a}", values)
	before := peakMemory(t, node.Process)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	answered := make(chan error, 1)
	go func() {
		_, err := b.Change(ctx, expire(slices.Repeat(keys, changes/values+1)[:changes], day)...)
		answered <- err
	}()
	for peakMemory(t, node.Process) < before+nodeMemory/2 {
		select {
		case err := <-answered:
			t.Fatalf("%v has answered the change: %v", p.release, err)
		case <-time.After(10 * time.Millisecond):
		}
	}
	testkit.Must(t, testbed.KillNodes(node))
	cancel()
	<-answered

	continues := func(t *testing.T, process *testbed.Process, asking *client.Client) {
		b := awaitBucket(t, asking, process)
		for i, ttl := range readBack(t, b, keys, kv.MaxValueBytes) {
			if ttl != day {
				t.Errorf("key %s has a TTL of %v, want the %v of the committed change", keys[i], ttl, day)
			}
		}
		testkit.Must(t, b.Set(t.Context(), "new", nil))
		peak := peakMemory(t, process)
		if peak > nodeMemory {
			t.Errorf("the node took %d MiB of memory, want at most %d", peak>>20, nodeMemory>>20)
		}
		t.Logf("the node took %d MiB of memory", peak>>20)
		testkit.Must(t, errors.Join(process.Stop(commandTime), process.Deaths()))
	}
	t.Run("Recover", func(t *testing.T) { // which only reads the directory
		process, asking := recovered(t, p.today, node.Dir)
		continues(t, process, asking)
	})
	t.Run("Start", func(t *testing.T) {
		node.Program = p.today
		testkit.Must(t, node.Start())
		continues(t, node.Process, dial(t, c, testbed.AnyNode))
	})
}

// recovered builds a new cluster of one node from a directory, and starts it.
func recovered(t *testing.T, version testbed.Program, dir string) (*testbed.Process, *client.Client) {
	t.Helper()
	addrs, err := freeport.Addrs(1)
	testkit.Must(t, err)
	out := filepath.Join(t.TempDir(), "recovered")
	t.Log(run(t, version, "recover", dir, "--out", out, "--node", "n1="+addrs[0], "--yes"))
	process := &testbed.Process{Name: "recovered", Command: func() *exec.Cmd {
		return exec.Command(version.Path, "server", "--config", filepath.Join(out, "n1.toml"), "--memory", fmt.Sprint(nodeMemory))
	}}
	testkit.Must(t, process.Start())
	t.Cleanup(func() { testkit.Must(t, testbed.Kill(process)) })
	run(t, version, "status", "--wait", "1m", "--config", filepath.Join(out, "client.toml"))
	cfg, err := client.LoadConfig(filepath.Join(out, "client.toml"))
	testkit.Must(t, err)
	asking, err := client.Open(t.Context(), cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, asking.Close()) })
	return process, asking
}

// stuckOnDisk fills the disks of the release and gives all values a TTL: with a hash tag in one atomic change, and
// otherwise each on its own. This version must continue on the same disks, and deleting must make room.
// The first squeezed nodes lose their reserve and nearly all free space, as happens to some by chance.
func (p *pair) stuckOnDisk(t *testing.T, tag string, valueBytes, squeezed int) {
	t.Parallel() // it mostly waits
	wedge := p.wedge
	if squeezed == nodes {
		wedge = p.wedgeWithoutLag
	}
	w, err := wedge(t, tag, valueBytes)
	for attempt := 1; err != nil && attempt < maxWedgeAttempts; attempt++ {
		t.Logf("starting again with a new cluster: %v", err)
		w, err = wedge(t, tag, valueBytes)
	}
	testkit.Must(t, err)
	c, keys, outcomes := w.cluster, w.keys, w.outcomes
	for i := range squeezed {
		disk := filepath.Join(w.dir, testbed.NodeName(i))
		testkit.Must(t, os.Truncate(filepath.Join(disk, "reserve"), 0))
		if squeezed == nodes {
			removeUnfinishedTables(t, disk)
		}
		leaveFree(t, disk, 1<<20)
	}
	var processes []*testbed.Process
	for _, node := range c.Nodes {
		node.Program, processes = p.today, append(processes, node.Process)
		testkit.Must(t, node.Start())
	}
	asking := dial(t, c, testbed.AnyNode)
	b := awaitBucket(t, asking, processes...)
	ttls := readBack(t, b, keys, valueBytes)
	for i, ttl := range ttls {
		if ttl != day && outcomes[i] == kv.OutcomeApplied || ttl != 0 && outcomes[i] == kv.OutcomeNotApplied || tag != "" && ttl != ttls[0] {
			t.Fatalf("key %s has a TTL of %v after a change that was %v; the first key has %v", keys[i], ttl, outcomes[i], ttls[0])
		}
	}
	deleted, kept := keys[:len(keys)/2], keys[len(keys)/2:]
	succeedsWhileAlive(t, processes, func(ctx context.Context) error { return b.DeleteMany(ctx, deleted) })
	succeedsWhileAlive(t, processes, (&testbed.Prober{Bucket: b}).Await)
	sameHashes(t, asking, processes...)
	readBack(t, b, kept, valueBytes)
	testkit.Must(t, c.Stop())
}

// succeedsWhileAlive repeats a call until it succeeds. None of the processes may stop meanwhile.
func succeedsWhileAlive(t *testing.T, processes []*testbed.Process, call func(context.Context) error) {
	t.Helper()
	succeedsWithin(t, catchUpTime, processes, call)
}

func succeedsWithin(t *testing.T, limit time.Duration, processes []*testbed.Process, call func(context.Context) error) {
	t.Helper()
	testkit.EventuallyWithin(t, limit, func() string {
		ctx, cancel := context.WithTimeout(t.Context(), testbed.RequestTime)
		defer cancel()
		err := call(ctx)
		for _, process := range processes {
			testkit.Must(t, process.Deaths())
		}
		if err != nil {
			return err.Error()
		}
		return ""
	})
}

// awaitBucket opens the bucket of taggedBucket once the nodes have applied their logs.
func awaitBucket(t *testing.T, asking *client.Client, processes ...*testbed.Process) (b *client.Bucket) {
	t.Helper()
	succeedsWithin(t, closedTime+catchUpTime, processes, func(ctx context.Context) (err error) {
		b, err = asking.Bucket(ctx, "tagged")
		if err != nil {
			return err
		}
		keys := make([]string, 100) // enough to reach every shard
		for i := range keys {
			keys[i] = fmt.Sprint(i)
		}
		if _, err := b.ExistsMany(ctx, keys); err != nil {
			return err
		}
		return checkApplied(ctx, asking)
	})
	return b
}

// checkApplied fails while any replica has committed entries left to apply. It could become the leader.
func checkApplied(ctx context.Context, asking *client.Client) error {
	all, err := asking.Status(ctx)
	for _, node := range all {
		if node.Err != nil {
			return node.Err
		}
		for _, s := range node.Status.Shards {
			if s.Applied < s.Commit {
				return fmt.Errorf("%s has applied %d of %d entries of shard %d", node.Node, s.Applied, s.Commit, s.Shard)
			}
		}
	}
	return err
}

func taggedBucket(t *testing.T, c *testbed.Cluster) *client.Bucket {
	t.Helper()
	asking := dial(t, c, testbed.AnyNode)
	rise(t, asking, formats[unbounded])
	succeedsWhileAlive(t, nil, func(ctx context.Context) error { // nodes refuse calls for a moment after the upgrade
		return testbed.CreateBucket(ctx, asking, "tagged", kv.BucketOptions{HashTags: true})
	})
	return awaitBucket(t, asking)
}

// valueOf returns random bytes that depend on a key.
func valueOf(key string, size int) []byte {
	var seed [32]byte
	copy(seed[:], key)
	value := make([]byte, size)
	rand.NewChaCha8(seed).Read(value)
	return value
}

// storeLarge sets n values of the maximum size, and returns their keys.
func storeLarge(t *testing.T, b *client.Bucket, tag string, n int) (keys []string) {
	t.Helper()
	for i := range n {
		key := fmt.Sprint(tag, i)
		testkit.Must(t, b.Set(t.Context(), key, valueOf(key, kv.MaxValueBytes)))
		keys = append(keys, key)
	}
	return keys
}

func expire(keys []string, ttl time.Duration) (changes []kv.Change) {
	for _, key := range keys {
		changes = append(changes, kv.Change{Key: key, Do: kv.ChangeTTL, TTL: ttl})
	}
	return changes
}

// readBack checks the values of keys, and returns their TTLs in whole days.
func readBack(t *testing.T, b *client.Bucket, keys []string, valueBytes int) (ttls []time.Duration) {
	t.Helper()
	for some := range slices.Chunk(keys, kv.MaxValueBytes/valueBytes) {
		items, err := b.Items(t.Context(), some)
		testkit.Must(t, err)
		for i, item := range items {
			if item == nil || !bytes.Equal(item.Value, valueOf(some[i], valueBytes)) {
				t.Fatalf("key %s has lost its value (found: %v)", some[i], item != nil)
			}
			ttls = append(ttls, item.TTL.Round(day))
		}
	}
	return ttls
}

// sameHashes waits until all replicas have caught up, and compares them.
func sameHashes(t *testing.T, asking *client.Client, processes ...*testbed.Process) {
	t.Helper()
	succeedsWhileAlive(t, processes, func(ctx context.Context) error { return testbed.AwaitWhole(ctx, asking) })
	ctx, cancel := context.WithTimeout(t.Context(), catchUpTime)
	defer cancel()
	testkit.Must(t, testbed.SameHashes(ctx, asking))
}

// peakMemory returns the most resident memory that a process has had.
func peakMemory(t *testing.T, process *testbed.Process) (peak int64) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", process.Pid()))
	testkit.Must(t, err)
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(line, &peak)
	testkit.Must(t, err)
	return peak << 10
}
