package fsm

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestFreeingGarbageLeavesOtherBucketsAlone(t *testing.T) {
	testkit.SkipIfShort(t)
	const idleBytes, roundBytes, valueBytes, rounds = 4 << 20, 512 << 10, 8 << 10, 2 * layersL0
	for name, c := range map[string]struct {
		churning, idleBuckets uint64
		ttl                   time.Duration
	}{
		"expiring keys after a large bucket":     {1000, 1, time.Second},
		"expiring keys before a large bucket":    {1, 1, time.Second},
		"deleted keys after a large bucket":      {1000, 1, 0},
		"expiring keys among many small buckets": {257, 256, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			s := openMem(t)
			w := &shardWriter{t: t, d: leading(t, s, 1)}
			for bucket := range c.idleBuckets {
				w.fill(2+2*bucket, "idle", idleBytes/valueBytes/int(c.idleBuckets), valueBytes, 0)
			}
			churn := func(round int) {
				keys := w.fill(c.churning, fmt.Sprint(round, "/"), roundBytes/valueBytes, valueBytes, c.ttl)
				testkit.Must(t, s.Flush())
				w.time += 2000
				if c.ttl == 0 {
					w.apply(codec.AppendDelete(nil, codec.Origin{}, c.churning, keys))
				} else {
					w.apply(codec.AppendSweep(nil, uint32(len(keys))))
				}
				_, err := s.Reclaim(t.Context())
				testkit.Must(t, err)
			}
			churn(0) // separates the buckets
			before := s.Stats().CompactedBytes
			for round := range rounds {
				churn(1 + round)
			}
			if rewritten := s.Stats().CompactedBytes - before; rewritten > idleBytes/2 {
				t.Errorf("compactions have written %d bytes, want far less than the %d of the idle buckets", rewritten, idleBytes)
			}
			if size, tables := tableBytesOf(s), s.db.Metrics().Total().TablesCount; size > idleBytes+roundBytes/2 || tables > 16 {
				t.Errorf("%d tables have %d bytes, want a few with about %d", tables, size, idleBytes)
			}
		})
	}
}

func TestGarbageWaitsOnlyBrieflyForWritesToEnd(t *testing.T) {
	for name, c := range map[string]struct {
		cfg           Config
		writes, freed int // seconds until the writes end, and until the garbage is freed
	}{
		"endless writes": {writes: 100, freed: 30},
		"a burst":        {writes: 5, freed: 8},
		"a low disk":     {cfg: Config{DiskLow: func() bool { return true }}, writes: 100, freed: 1},
		"a small disk":   {cfg: Config{WorkBytes: 16 << 20}, writes: 100, freed: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := openWith(t, vfs.NewMem(), c.cfg)
			defer closeStore(t, s)
			w := &shardWriter{t: t, d: leading(t, s, 1)}
			keys := w.fill(1, "k", 64, 8<<10, 0)
			freed, err := s.Reclaim(t.Context())
			testkit.Must(t, errors.Join(err, s.Flush()))
			w.apply(codec.AppendDelete(nil, codec.Origin{}, 1, keys))
			seconds := 0
			for ; freed == 0 && err == nil && seconds < 100; seconds++ {
				if seconds < c.writes {
					w.fill(2, "busy", 32, 8<<10, 0)
				}
				time.Sleep(time.Second)
				s.compactions.EndSecond()
				freed, err = s.Reclaim(t.Context())
			}
			if seconds != c.freed || err != nil {
				t.Errorf("%s: the garbage was freed after %d s, want %d s; error %v", name, seconds, c.freed, err)
			}
		})
	}
}

func TestSamplesRecoverQuicklyFromBufferedDeletions(t *testing.T) {
	const pairs, kept = 20_000, 100
	s := openMem(t)
	shard, keys := newSweptShard(t, s), keysNamed("k", pairs)
	sample := func() (steps int) {
		for worked := true; worked; steps++ {
			var err error
			worked, err = s.SampleBuckets()
			testkit.Must(t, err)
		}
		return steps
	}
	testkit.Must(t, errors.Join(shard.set(1, 0, keys...), s.Flush()))
	sample()
	testkit.Must(t, shard.run(codec.AppendDelete(nil, codec.Origin{}, 1, keys[kept:])))
	steps, sizes := sample(), make(map[uint64]BucketSize)
	shard.d.AddSizes(sizes, nil)
	if sizes[1].Keys != kept || steps > 5 {
		t.Errorf("counted %d keys in %d steps, want %d in at most 5", sizes[1].Keys, steps, kept)
	}
}

// The leader remembers the pairs that it has read from disk, but a client replaces one before the command is applied.
func TestAColdPairThatIsWrittenAgainDoesNotExpire(t *testing.T) {
	for name, c := range map[string]struct {
		valueBytes int
		drain      bool
	}{"buffered": {1, false}, "moved": {1, true}, "bypassed": {64 << 10, false}} {
		s := newSweptShard(t, openCached(t, 1, 1<<20))
		s.must(s.set(1, time.Second, "kept", "expired"))
		s.must(s.d.Drain())
		s.now += 2000
		commands := s.round()
		for _, key := range []string{"kept", "expired"} {
			if _, head := inMemory(t, s.d, 1, key); head == nil {
				t.Fatalf("the leader does not remember the pair %q", key)
			}
		}
		s.must(s.run(codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: "kept", Value: make([]byte, c.valueBytes)}})))
		if c.drain {
			s.must(s.d.Drain())
		}
		s.must(s.run(commands...))
		if pairs, _ := s.stored(); !maps.Equal(pairs, map[string]uint64{pairName(1, "kept"): 0}) {
			t.Errorf("%s: the shard has %v, want only the pair that was written again", name, pairs)
		}
	}
}
