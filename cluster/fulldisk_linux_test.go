package cluster

import (
	"bytes"
	"errors"
	goflag "flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

var diskMiB = goflag.Int64("disk-mib", smallestDiskMiB, "size of the file systems that tests fill")

const smallestDiskMiB = 256

// skipUnlessLarge leaves a test that fills several disks to `make test-disks`.
func skipUnlessLarge(t *testing.T) {
	if *diskMiB == smallestDiskMiB {
		t.Skip("needs -disk-mib")
	}
}

// mountSmall returns an empty file system in memory.
func mountSmall(t *testing.T, bytes int64) (dir string) {
	dir = t.TempDir()
	if err := syscall.Mount("manykv-test", dir, "tmpfs", 0, fmt.Sprint("size=", bytes)); err != nil {
		t.Skipf("cannot mount a small file system: %v", err)
	}
	t.Cleanup(func() { testkit.Must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

// Sizes of disks, as multiples of -disk-mib.
const (
	smallDisk  = 1
	doubleDisk = 2
)

// smallDisks returns a cluster whose nodes have file systems of the given multiples of -disk-mib. The first
// three found it, and none has started.
func smallDisks(t *testing.T, sizes ...int64) *testCluster {
	dirs := make([]string, len(sizes))
	for i, size := range sizes {
		dirs[i] = mountSmall(t, size**diskMiB<<20)
	}
	return newCluster(t, len(sizes), func(i int, cfg *Config) {
		cfg.DataDir, cfg.BootstrapExpect = filepath.Join(dirs[i], "data"), 3
		if i >= 3 {
			cfg.BootstrapExpect, cfg.AutoJoin = 0, true
		}
	})
}

func (c *testCluster) startFounders() {
	for i := range 3 {
		c.Start(i)
	}
}

// filler writes numbered keys with values that cannot be compressed, and knows which must exist.
type filler struct {
	t      *testing.T
	bucket *client.Bucket

	mu     sync.Mutex
	next   int
	stored []string // acknowledged
	absent []string // deleted, or reported as not applied
}

const fillValueBytes, fillBatch = 8 << 10, 64

func fillValue(key string) []byte {
	var seed [32]byte
	copy(seed[:], key)
	value := make([]byte, fillValueBytes)
	_, _ = rand.NewChaCha8(seed).Read(value) // never fails
	return value
}

// write writes the next batch.
func (f *filler) write() error {
	f.mu.Lock()
	first := f.next
	f.next += fillBatch
	f.mu.Unlock()
	pairs := make([]kv.Pair, fillBatch)
	for i := range pairs {
		key := fmt.Sprintf("%d/%d", (first+i)%2, first+i)
		pairs[i] = kv.Pair{Key: key, Value: fillValue(key)}
	}
	err := f.bucket.SetMany(f.t.Context(), pairs)
	failed, _ := errors.AsType[*kv.BatchError](err)
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, p := range pairs {
		switch {
		case err == nil, failed != nil && failed.Outcomes[i] == kv.OutcomeApplied:
			f.stored = append(f.stored, p.Key)
		case failed != nil && failed.Outcomes[i] == kv.OutcomeNotApplied:
			f.absent = append(f.absent, p.Key)
		}
	}
	return err
}

// fill writes until the cluster has so many bytes, and returns the error that stopped it earlier.
func (f *filler) fill(bytes int64) error {
	errs := make([]error, 4)
	var writers sync.WaitGroup
	for i := range errs {
		writers.Go(func() {
			for errs[i] == nil && f.bytes() < bytes {
				errs[i] = f.write()
			}
		})
	}
	writers.Wait()
	return errors.Join(errs...)
}

// fillUp writes until the cluster keeps refusing, also after its compactions.
func (f *filler) fillUp() (refusal error) {
	f.t.Helper()
	for before := int64(-1); f.bytes() > before; time.Sleep(time.Second) {
		before = f.bytes()
		refusal = f.fill(*diskMiB << 21)
		if !errors.Is(refusal, kv.ErrNoSpace) {
			f.t.Fatalf("after %d MiB: %v, want no space", f.bytes()>>20, refusal)
		}
	}
	f.t.Logf("%d MiB fit", f.bytes()>>20)
	return refusal
}

func (f *filler) bytes() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int64(len(f.stored)) * fillValueBytes
}

// expireMany gives as many keys a long TTL as one call can. On small disks, copies of their values do not fit.
func (f *filler) expireMany() {
	f.t.Helper()
	var changes []kv.Change
	for _, key := range f.stored[:min(len(f.stored), 10_000)] {
		changes = append(changes, kv.Change{Key: key, Do: kv.ChangeTTL, TTL: time.Hour})
	}
	err := f.bucket.ChangeMany(f.t.Context(), changes)
	if err != nil && !errors.Is(err, kv.ErrNoSpace) || errors.Is(err, kv.ErrUnknown) {
		f.t.Errorf("new TTLs for %d keys: %v, want them applied or no space", len(changes), err)
	}
}

// deleteHalf deletes every second key.
func (f *filler) deleteHalf() {
	f.t.Helper()
	_, err := f.bucket.DeletePrefix(f.t.Context(), "0/")
	testkit.Must(f.t, err)
	f.stored = slices.DeleteFunc(f.stored, func(key string) bool {
		if strings.HasPrefix(key, "0/") {
			f.absent = append(f.absent, key)
			return true
		}
		return false
	})
}

func (f *filler) verify() {
	f.t.Helper()
	for some := range slices.Chunk(f.stored, 500) {
		pairs, err := f.bucket.GetMany(f.t.Context(), some)
		testkit.Must(f.t, err)
		for i, p := range pairs {
			if p == nil || !bytes.Equal(p.Value, fillValue(some[i])) {
				f.t.Fatalf("the acknowledged key %s is missing or wrong", some[i])
			}
		}
	}
	for some := range slices.Chunk(f.absent, 500) {
		pairs, err := f.bucket.GetMany(f.t.Context(), some)
		testkit.Must(f.t, err)
		if i := slices.IndexFunc(pairs, func(p *kv.Pair) bool { return p != nil }); i >= 0 {
			f.t.Fatalf("%s exists, but was deleted or not applied", some[i])
		}
	}
}

// awaitDisk waits until a node is running and its disk is as wanted.
func (c *testCluster) awaitDisk(i int, want string, is func(coordinator.DiskStatus) bool) {
	c.t.Helper()
	testkit.EventuallyWithin(c.t, longLimit, func() string {
		testkit.Must(c.t, c.Nodes[i].Err())
		if s := c.Nodes[i].disk.Status(); !is(s) {
			return fmt.Sprintf("the disk of n%d is %+v, want %s", i+1, s, want)
		}
		return ""
	})
}

// awaitRoom waits until the founders have room for so many bytes.
func (c *testCluster) awaitRoom(bytes int64) {
	c.t.Helper()
	for i := range 3 {
		c.awaitDisk(i, fmt.Sprintf("room for %d bytes", bytes), func(s coordinator.DiskStatus) bool { return s.Room >= bytes })
	}
	for _, n := range c.Nodes[:3] { // until they have each other's reports
		testkit.Eventually(c.t, func() string {
			if slices.ContainsFunc(n.briefStatus().Shards, func(s coordinator.ShardStatus) bool { return s.NoSpace }) {
				return n.Name() + " still refuses writes"
			}
			return ""
		})
	}
}

// awaitNoneExhausted waits until no node knows of an exhausted one. A burst of writes can exhaust a full disk for a moment.
func (c *testCluster) awaitNoneExhausted() {
	c.t.Helper()
	testkit.EventuallyWithin(c.t, longLimit, func() string {
		for _, n := range c.Nodes {
			for _, other := range c.Nodes {
				if n.disks.Exhausted(other.self.Name) {
					return fmt.Sprintf("%s considers %s exhausted, whose disk is %+v, with the journal %+v and the store %+v",
						n.Name(), other.Name(), other.disk.Status(), other.logs.Stats(), other.store.DiskUse())
				}
			}
		}
		return ""
	})
}

// occupy fills the rest of a node's disk with a file, as another program would.
func (c *testCluster) occupy(i int) (file string) {
	file = filepath.Join(filepath.Dir(c.Configs[i].DataDir), "other")
	usage, err := diskspace.Of(filepath.Dir(file))
	testkit.Must(c.t, err)
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE, 0o600)
	testkit.Must(c.t, err)
	defer f.Close()
	info, err := f.Stat()
	testkit.Must(c.t, err)
	if usage.Free > 0 {
		testkit.Must(c.t, syscall.Fallocate(int(f.Fd()), 0, info.Size(), usage.Free))
	}
	return file
}

func TestAllDisksFill(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := smallDisks(t, smallDisk, smallDisk, smallDisk)
	c.startAll()
	f := &filler{t: t, bucket: bucket(t, c.Client(c.ClientConfig()), "b")}
	refusal := f.fillUp()
	if !regexp.MustCompile(`no space: .*node n\d has \d+ MB free`).MatchString(refusal.Error()) || errors.Is(refusal, kv.ErrUnknown) {
		t.Errorf("the refusal is %v, want a known outcome, a node and its free space", refusal)
	}
	full := f.bytes()
	if full < *diskMiB<<20*7/10 {
		t.Errorf("only %d of %d MiB are usable", full>>20, *diskMiB)
	}
	direct := f.bucket
	f.bucket = c.through(0, "b")
	if err := f.fill(2 * full); !errors.Is(err, kv.ErrNoSpace) {
		t.Errorf("through a node: %v, want no space", err)
	}
	f.bucket = direct
	c.awaitNoneExhausted()
	testkit.Must(t, f.bucket.ChangeMany(t.Context(), []kv.Change{{Key: f.stored[0], Do: kv.ChangeTTL, TTL: time.Hour}}))
	f.expireMany()
	f.verify()

	f.deleteHalf()
	c.awaitRoom(full * 4 / 10)
	testkit.Must(t, f.fill(full*6/10))
	c.StopAll()
	c.startAll()
	f.verify()
}

func TestANewNodeMakesRoomOnFullDisks(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	skipUnlessLarge(t)
	c := smallDisks(t, smallDisk, smallDisk, smallDisk, smallDisk)
	for i := range c.Configs {
		c.Configs[i].Shards = 8
	}
	c.startFounders()
	f := &filler{t: t, bucket: bucket(t, c.Client(c.ClientConfig(0)), "b")}
	f.fillUp()
	full := f.bytes()
	c.Start(3)
	c.awaitRoom(full / 6)
	testkit.Must(t, f.fill(full*11/10))
	f.verify()
}

func TestOneDiskFills(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	skipUnlessLarge(t)
	c := smallDisks(t, smallDisk, doubleDisk, doubleDisk)
	c.startAll()
	f := &filler{t: t, bucket: bucket(t, c.Client(c.ClientConfig()), "b")}
	testkit.Must(t, f.fill(*diskMiB<<20*5/4))
	c.awaitDisk(0, "full", func(s coordinator.DiskStatus) bool { return s.State.Full() })
	f.verify()

	dir := filepath.Dir(c.Configs[0].DataDir)
	testkit.Must(t, syscall.Mount("manykv-test", dir, "tmpfs", syscall.MS_REMOUNT, fmt.Sprintf("size=%dm", 2**diskMiB)))
	c.Stop(1) // so that writes need n1 to catch up
	testkit.EventuallyWithin(t, longLimit, func() string {
		if err := f.write(); err != nil {
			return err.Error()
		}
		return ""
	})
	f.verify()
}

func TestAnotherProgramFillsAllDisks(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := smallDisks(t, smallDisk, smallDisk, smallDisk)
	c.startAll()
	f := &filler{t: t, bucket: bucket(t, c.Client(c.ClientConfig()), "b")}
	testkit.Must(t, f.fill(*diskMiB<<20*4/10))
	for i := range c.Nodes {
		c.awaitDisk(i, "a whole reserve", func(s coordinator.DiskStatus) bool { return s.Reserve == *diskMiB<<20/16 })
	}
	c.StopAll()
	for i := range c.Nodes {
		// A node would delete the log that it has kept for a lagging peer, and use that space.
		testkit.Must(t, os.RemoveAll(filepath.Join(c.Configs[i].DataDir, "kept")))
		c.occupy(i)
	}

	// Without its reserve, a node says why it cannot start.
	reserve := filepath.Join(c.Configs[0].DataDir, datadir.ReserveFile)
	testkit.Must(t, os.Rename(reserve, reserve+".away"))
	if _, err := Open(c.Configs[0]); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("a start without any space: %v, want %v", err, syscall.ENOSPC)
	}
	testkit.Must(t, os.Rename(reserve+".away", reserve))

	c.startAll()
	if err := f.fill(2 * f.bytes()); !errors.Is(err, kv.ErrNoSpace) {
		t.Fatalf("a write: %v, want no space", err)
	}
	f.verify()
	before := f.bytes()
	f.deleteHalf()
	c.awaitRoom(before / 5)
	testkit.Must(t, f.write())
	f.verify()
}
