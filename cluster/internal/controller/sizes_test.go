package controller

import (
	"maps"
	"testing"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/sharding"
)

func TestSomeShardsStandForAll(t *testing.T) {
	t.Parallel()
	const tagged = 2 | sharding.HashTags
	sizes := map[uint64]fsm.BucketSize{1: {Keys: 10, Bytes: 1000}, tagged: {Keys: 10, Bytes: 1000}}
	extrapolate(sizes, []uint64{1, tagged, 3}, sharding.Slots/4)
	want := map[uint64]fsm.BucketSize{1: {Keys: 40, Bytes: 4000, Estimated: true}, tagged: {Keys: 10, Bytes: 1000, Estimated: true}, 3: {Estimated: true}}
	if !maps.Equal(sizes, want) {
		t.Errorf("got %+v, want %+v", sizes, want)
	}
}

func TestElectionsAndRestartsDoNotChangeWhichBucketsAreFull(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		measured     fsm.BucketSize
		slots        int
		before, want int64
	}{
		{"deletions count", fsm.BucketSize{Bytes: 60}, sharding.Slots, 100, 60},
		{"a shard has no leader", fsm.BucketSize{Bytes: 60}, sharding.Slots - 1, 100, 100},
		{"the other shards alone are over the quota", fsm.BucketSize{Bytes: 120}, sharding.Slots - 1, 0, 120},
		{"a shard is counted twice", fsm.BucketSize{Bytes: 120}, sharding.Slots + 1, 0, 0},
		{"a leader has just started", fsm.BucketSize{Bytes: 60, Early: true}, sharding.Slots, 100, 100},
	} {
		if got := bytesForQuota(c.measured, c.slots, c.before); got != c.want {
			t.Errorf("%s: %d bytes, want %d", c.name, got, c.want)
		}
	}
}

func FuzzSizes(f *testing.F) {
	f.Add([]byte("\x01\x00\x00\x40\x00\x01\x00\x00\x00\x00\x00\x00\x00\x07\x02\x03\x01\x00"))
	f.Add([]byte("\x01\x01\x00\x00\x00\x00\x00\x00\x00\x07"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if sizes, _, _ := decodeSizes(b); len(sizes) > len(b) {
			t.Errorf("%d sizes from %d bytes", len(sizes), len(b))
		}
		if answer, err := ServeSizes(nil, b); err == nil {
			if sizes, slots, err := decodeSizes(answer); err != nil || slots != 0 || len(sizes) != 0 {
				t.Errorf("a node that leads nothing answers %v, %d, %v", sizes, slots, err)
			}
		}
	})
}

func TestBucketWithOneSlotKeepsItsSizeWhileItsShardIsDown(t *testing.T) {
	t.Parallel()
	const down, up = 2 | sharding.HashTags | sharding.OneSlot, 3 | sharding.HashTags | sharding.OneSlot
	sizes := map[uint64]fsm.BucketSize{up: {Keys: 1}}
	keepUnreported(sizes, map[uint64]fsm.BucketSize{1: {Keys: 10}, down: {Keys: 20}, up: {Keys: 30}})
	if want := (map[uint64]fsm.BucketSize{down: {Keys: 20}, up: {Keys: 1}}); !maps.Equal(sizes, want) {
		t.Errorf("got %+v, want %+v", sizes, want)
	}
}
