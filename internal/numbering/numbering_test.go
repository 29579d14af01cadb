package numbering

import (
	"math"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const micros2027 = 1_798_761_600_000_000

func TestNextBucket(t *testing.T) {
	for _, c := range []struct {
		name string
		last uint64
		year int
		want uint64
	}{
		{"a new cluster", 0, 2027, micros2027},
		{"counted buckets", 3*Leap + 7, 2027, micros2027},
		{"the same microsecond", micros2027, 2027, micros2027 + 42},
		{"a clock that is behind", micros2027, 2026, micros2027 + 42},
		{"an unset clock", 5, 1970, minTimed + 42},
		{"a negative clock", 5, 1960, minTimed + 42},
		{"a clock that JSON could not hold", micros2027, 2300, micros2027 + 42},
	} {
		if got := NextBucket(c.last, time.Date(c.year, 1, 1, 0, 0, 0, 0, time.UTC), 7*maxStep+41); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

// Stored versions depend on these results.
func TestVersion(t *testing.T) {
	for bucket, want := range map[uint64]uint64{
		1: 17, 1 | sharding.HashTags: 17, 100 * Leap: 17, kv.ReceiptsBucket: 17,
		micros2027: micros2027 + 17, micros2027 | sharding.HashTags: micros2027 + 17,
	} {
		if got := Version(bucket, 17); got != want || Index(bucket, got) != 17 {
			t.Errorf("bucket %d: got version %d and index %d, want %d and 17", bucket, got, Index(bucket, got), want)
		}
	}
}

func TestContinues(t *testing.T) {
	recovered := func(from *sharding.Map, random uint64, shards int) *sharding.Map {
		return &sharding.Map{Cluster: RecoveredCluster(from.Cluster, random), Epoch: RecoveredIndex(from.Epoch, random), Groups: make([]sharding.Group, shards)}
	}
	lost := &sharding.Map{Cluster: 0x1111_2222_3333_4444, Epoch: 9, Groups: make([]sharding.Group, 2)}
	first := recovered(lost, 0, 2)
	for _, c := range []struct {
		name   string
		m, old *sharding.Map
		want   bool
	}{
		{"recovered", first, lost, true},
		{"recovered twice", recovered(first, math.MaxUint64, 2), lost, true},
		{"the lost one returns", lost, first, false},
		{"recovered again from the same directories", recovered(lost, Leap/4-1, 2), first, false},
		{"recovered from before a split", recovered(lost, 0, 1), lost, false},
		{"recovered from another cluster", recovered(&sharding.Map{Cluster: 5}, 0, 2), lost, false},
	} {
		if got := Continues(c.m, c.old); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
