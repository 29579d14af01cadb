package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

const (
	// sizesReuse is how many times longer sizes are reused than it took to measure them.
	sizesReuse = 50
	// maxSizesAge limits that time, because one measurement may have waited for a stalled disk.
	maxSizesAge = 10 * time.Second
	// minSearchedBytes is the size from which a shard is searched for its largest slot. Below it, one block looks large.
	minSearchedBytes = 4 << 20
)

// shardSizes remembers the sizes of the node's replicas. A shard that has split is measured by reading
// blocks of every bucket. That is too costly for each status, which every client with a zone requests when it connects.
type shardSizes struct {
	mu        sync.Mutex // guards the fields below
	replicas  []sizedReplica
	sizes     []replicaSize // the size of each replica
	expires   time.Time
	measuring int // the number of measurements in progress
}

// sizedReplica includes the slots, because the size from before a split would cause another split.
type sizedReplica struct {
	shard sharding.Shard
	slots sharding.Range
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

// fill sets the sizes of replicas.
func (s *shardSizes) fill(statuses []coordinator.ShardStatus, measure func([]sharding.Shard) []replicaSize) {
	shards, replicas := make([]sharding.Shard, len(statuses)), make([]sizedReplica, len(statuses))
	for i := range statuses {
		status := &statuses[i]
		shards[i] = status.Shard
		replicas[i] = sizedReplica{status.Shard, sharding.Range{First: status.First, Last: status.LastSlot}}
	}
	sizes, reused := s.reuseOrBegin(replicas)
	if !reused {
		began := time.Now()
		sizes = measure(shards)
		s.finish(replicas, sizes, time.Since(began))
	}
	for i, size := range sizes {
		statuses[i].Bytes, statuses[i].LargestSlot = size.bytes, size.largest
	}
}

// reuseOrBegin returns the last sizes if they are recent, or are being renewed. Otherwise the caller must
// measure them and call finish.
func (s *shardSizes) reuseOrBegin(replicas []sizedReplica) (sizes []replicaSize, reused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Equal(replicas, s.replicas) && (s.measuring > 0 || time.Now().Before(s.expires)) {
		return s.sizes, true
	}
	s.measuring++
	return nil, false
}

func (s *shardSizes) finish(replicas []sizedReplica, sizes []replicaSize, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measuring--
	s.replicas, s.sizes = replicas, sizes
	s.expires = time.Now().Add(min(sizesReuse*took, maxSizesAge))
}
