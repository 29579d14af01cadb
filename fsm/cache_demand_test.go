package fsm

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

const archiveBucket, serviceBucket, loadBucket = 1, 2, 3

// crowdedStore has a cache of 1 MiB, and may borrow as much again. A bucket of servicePairs takes about a third of that.
type crowdedStore struct {
	*Store
	t *testing.T
	d *Data
}

const servicePairs, crowdedBytes = 1400, 1 << 20

// openCrowded returns a store whose cache an archive has filled, before the service's bucket was written.
func openCrowded(t *testing.T) crowdedStore {
	s := openWith(t, vfs.NewMem(), Config{ValueCacheBytes: crowdedBytes, MaxLoanBytes: crowdedBytes})
	t.Cleanup(func() { closeStore(t, s) })
	c := crowdedStore{s, t, leading(t, s, 1)}
	s.SetLoan(0, 0)
	tend(t, s)
	c.load(archiveBucket, 5*servicePairs)
	c.load(serviceBucket, servicePairs)
	return c
}

func (c crowdedStore) load(bucket uint64, n int) {
	_, pairs := numberedPairs(n, strings.Repeat("v", 200))
	mustApply(c.t, c.d, set(c.d.Position().Index+1, bucket, pairs...))
	testkit.Must(c.t, c.d.Drain())
}

// uncached counts the service's keys in a bucket that are not in memory. It causes no demand, and protects no pair.
func (c crowdedStore) uncached(bucket uint64) int {
	missing := servicePairs
	c.d.memory.Prune(func(b uint64, _ []byte) bool {
		if b == bucket {
			missing--
		}
		return false
	}, nil)
	return missing
}

func (c crowdedStore) wantCached(when string, bucket uint64) {
	c.t.Helper()
	if n := c.uncached(bucket); n > 0 {
		c.t.Errorf("%s: %d of %d pairs of bucket %d are not cached", when, n, servicePairs, bucket)
	}
}

func (c crowdedStore) serve() {
	keys, _ := numberedPairs(10, "")
	look(c.t, c.d, serviceBucket, keys...)
	tend(c.t, c.Store)
}

func TestABucketThatIsReadDisplacesAnArchive(t *testing.T) {
	c := openCrowded(t)
	tend(t, c.Store)
	if c.uncached(serviceBucket) < servicePairs*9/10 {
		t.Fatal("the service's bucket is cached before any read")
	}
	c.serve()
	c.wantCached("after a few reads", serviceBucket)

	c.SetLoan(crowdedBytes, crowdedBytes)
	c.load(loadBucket, 10*servicePairs)
	c.SetLoan(0, 0)
	c.wantCached("after a load has filled a loan, which was then recalled", serviceBucket)
}

func TestAFollowerCachesWhatIsReadFromTheLeader(t *testing.T) {
	leader, follower := openCrowded(t), openCrowded(t)
	leader.serve()
	follower.AddDemand(leader.TakeDemand())
	tend(t, follower.Store)
	follower.wantCached("on the follower", serviceBucket)
}

func TestARestartedStoreWarmsWhatIsBeingReadFirst(t *testing.T) {
	c := openCrowded(t)
	clearCache(c.d)
	c.d.cold.Store(true)
	c.AddDemand(map[uint64]int64{serviceBucket: 100})
	c.toWarm()
	if !c.Warming() {
		t.Error("the store does not say that it is warming")
	}
	tend(t, c.Store)
	c.wantCached("after the start", serviceBucket)
	if c.Warming() {
		t.Error("the store still says that it is warming")
	}
	if c.values.HasRoom() {
		t.Error("the other buckets have not filled the remaining room")
	}
}

func TestIncrementsCountAsReadsButExpiryDoesNot(t *testing.T) {
	c := openCrowded(t)
	total := 0
	testkit.Must(t, c.d.measure(t.Context(), Read{Bucket: archiveBucket}, [][]byte{[]byte("k")}, &total, kv.MaxTouchedBytes, func(Pair) {}))
	_, _, err := c.d.TouchedBytes(t.Context(), [][]byte{codec.AppendIncrement(nil, codec.Origin{}, serviceBucket, "k", 1)}, kv.MaxTouchedBytes)
	if got := c.TakeDemand(); err != nil || len(got) != 1 || got[serviceBucket] != 1 {
		t.Errorf("got the demand %v and the error %v, want one key of bucket %d", got, err, serviceBucket)
	}
}

func TestAReplacementIsWarmedWithoutEvictingWhatIsRead(t *testing.T) {
	for name, pairs := range map[string]int{"both fit": servicePairs, "only one fits": 4 * servicePairs} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := openCrowded(t)
				c.load(loadBucket, pairs)
				c.WarmReplacement(t.Context(), loadBucket, serviceBucket) // nobody reads it, so this does not wait
				c.serve()
				warmed := make(chan struct{}, 1)
				go func() {
					c.WarmReplacement(t.Context(), loadBucket, serviceBucket)
					warmed <- struct{}{}
				}()
				time.Sleep(time.Second)
				if len(warmed) > 0 {
					t.Fatal("the switch has not waited for warming")
				}
				tend(t, c.Store)
				<-warmed
				c.wantCached("before the switch", serviceBucket)
				c.wantCached("before the switch", loadBucket) // if only one fits, at least as many of its pairs
			})
		})
	}
}

func TestANewShardDisplacesTheArchiveOfOthers(t *testing.T) {
	c := openCrowded(t)
	c.d = leading(t, c.Store, 2)
	c.load(serviceBucket, servicePairs)
	c.serve()
	c.wantCached("in the new shard", serviceBucket)
}

func TestABucketIsReadAgainOnlyAfterALargeLoss(t *testing.T) {
	c := openCrowded(t)
	c.serve()
	first := c.d.warming.passes[serviceBucket]
	for _, lost := range []int64{first.read/lostShare - 1, 1} {
		c.d.warming.lost[serviceBucket] += lost
		tend(t, c.Store)
		if again := c.d.warming.passes[serviceBucket] != first; again != (lost == 1) {
			t.Errorf("after a further loss of %d bytes, a new pass has begun: %v", lost, again)
		}
	}
}

func TestWarmingIncludesTheWriteBuffer(t *testing.T) {
	c := openCrowded(t)
	_, pairs := numberedPairs(servicePairs, "buffered")
	index := c.d.Position().Index
	mustApply(t, c.d, set(index+1, serviceBucket, append(pairs, "deleted", "v")...), del(index+2, serviceBucket, "deleted"))
	c.serve()
	testkit.Must(t, c.d.Drain())
	c.wantCached("after the pairs have left the buffer", serviceBucket)
	if got := look(t, c.d, serviceBucket, "key-1000", "deleted"); !strings.HasPrefix(got[0], "buffered@") || got[1] != "-" {
		t.Errorf("read %q, want the buffered value and nothing", got)
	}
}
