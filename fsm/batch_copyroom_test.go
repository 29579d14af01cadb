package fsm

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

func TestShardsShareTheRoomForNewTTLs(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	for name, c := range map[string]struct {
		valueBytes, keysInAnEntry int
		freeBytes                 int64
	}{
		"values that fit into write buffers": {20_000, 10, 11 << 19},
		"large entries":                      {100_000, 1000, 11 << 19},
		"room for only one batch":            {20_000, 1000, 4 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { expireInAllShards(t, c.valueBytes, c.keysInAnEntry, c.freeBytes) })
		})
	}
}

func expireInAllShards(t *testing.T, valueBytes, keysInAnEntry int, freeBytes int64) {
	const shards, shardBytes = 6, 5 << 20
	disk := newSmallDisk(t)
	s := disk.open(disk.use) // fails the test if the disk overflows, or if the store stops
	defer closeStore(t, s)
	keysOf := make(map[*Data][]string)
	for shard := range sharding.Shard(shards) {
		d := leading(t, s, 1+shard)
		keysOf[d] = storeValues(t, d, "k", shardBytes/valueBytes, noise(valueBytes))
	}
	testkit.Must(t, s.CompactAll(t.Context()))
	synctest.Wait() // until Pebble has removed the old tables
	disk.size.Store(disk.used() + freeBytes)
	var applying sync.WaitGroup
	for d, keys := range keysOf {
		applying.Go(func() {
			for some := range slices.Chunk(keys, keysInAnEntry) {
				run1(t, d, changeAll(some, newTTL))
			}
		})
	}
	applying.Wait()
	for d, keys := range keysOf {
		for key := range slices.Chunk(keys, 1) {
			if p := pairsOf(t, d, key)[0]; p.End == 0 || len(p.Value) != valueBytes {
				t.Fatalf("key %s has the expiry %d and %d bytes, want an expiry and %d", key, p.End, len(p.Value), valueBytes)
			}
		}
	}
	testkit.Must(t, s.CompactAll(t.Context()))
}
