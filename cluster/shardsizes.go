package cluster

import (
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// sizesReuse is how many times longer sizes are reused than it took to measure them.
	sizesReuse = 50
	// maxSizesAge limits that time, because one measurement may have waited for a stalled disk.
	maxSizesAge = time.Minute
	// minSearchedBytes is the size from which a shard is searched for its largest slot. Below it, one block looks large.
	minSearchedBytes = 4 << 20
)

// shardSizes remembers the sizes of the node's replicas. A shard that has split is measured by reading
// blocks of every bucket. That is too costly for each status, which every client with a zone requests when it connects.
//
// Only one measurement runs at a time. On a busy node, several would slow each other down until no status is answered.
type shardSizes struct {
	measuring wait.Mutex
	last      atomic.Pointer[measuredSizes] // written with measuring held; nil before the first measurement
}

// measuredSizes is the result of one measurement. It never changes.
type measuredSizes struct {
	of      map[sizedReplica]replicaSize
	expires time.Time
}

// sizedReplica includes the slots, because the size from before a split would cause another split.
type sizedReplica struct {
	shard sharding.Shard
	slots sharding.Range
}

func sizedReplicaOf(s *coordinator.ShardStatus) sizedReplica {
	return sizedReplica{s.Shard, sharding.Range{First: s.First, Last: s.LastSlot}}
}

type replicaSize struct {
	bytes   uint64
	largest coordinator.SlotSize
}

// measureShards returns the sizes of replicas. A size that cannot be read is 0.
func (n *Node) measureShards(shards []sharding.Shard) []replicaSize {
	bytes, _ := n.store.ShardSizes(shards)
	sizes := make([]replicaSize, len(bytes))
	for i := range sizes {
		sizes[i].bytes = bytes[i]
		if shards[i] == sharding.Meta || bytes[i] < minSearchedBytes {
			continue
		}
		if s, err := n.store.LargestSlot(shards[i]); err == nil {
			sizes[i].largest = coordinator.SlotSize{Bucket: s.Bucket, Slot: s.Slot, Bytes: uint64(s.Share * float64(bytes[i]))}
		}
	}
	return sizes
}

// fill sets the sizes of replicas. While they are being renewed, it waits only if a replica has no earlier size.
func (s *shardSizes) fill(statuses []coordinator.ShardStatus, measure func([]sharding.Shard) []replicaSize) {
	sizes := s.last.Load()
	switch {
	case !sizes.cover(statuses):
		s.measuring.Lock()
		sizes = s.renew(statuses, measure)
		s.measuring.Unlock()
	case s.measuring.TryLock():
		sizes = s.renew(statuses, measure)
		s.measuring.Unlock()
	}

	for i := range statuses {
		size := sizes.of[sizedReplicaOf(&statuses[i])]
		statuses[i].Bytes, statuses[i].LargestSlot = size.bytes, size.largest
	}
}

// renew measures the replicas, unless all have recent sizes. The caller holds measuring.
func (s *shardSizes) renew(statuses []coordinator.ShardStatus, measure func([]sharding.Shard) []replicaSize) *measuredSizes {
	began := time.Now()
	if last := s.last.Load(); last.cover(statuses) && began.Before(last.expires) {
		return last
	}

	shards := make([]sharding.Shard, len(statuses))
	for i := range statuses {
		shards[i] = statuses[i].Shard
	}
	sizes := &measuredSizes{of: make(map[sizedReplica]replicaSize, len(shards))}
	for i, size := range measure(shards) {
		sizes.of[sizedReplicaOf(&statuses[i])] = size
	}

	sizes.expires = time.Now().Add(min(sizesReuse*time.Since(began), maxSizesAge))
	s.last.Store(sizes)
	return sizes
}

// cover reports whether all replicas have a size. m may be nil.
func (m *measuredSizes) cover(statuses []coordinator.ShardStatus) bool {
	if m == nil {
		return false
	}
	for i := range statuses {
		if _, ok := m.of[sizedReplicaOf(&statuses[i])]; !ok {
			return false
		}
	}
	return true
}
