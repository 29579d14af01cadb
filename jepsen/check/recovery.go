package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

// maxBacklog is how many entries a replica may have to receive or apply, and still be part of a quorum. The promise
// does not include the time to catch up, which depends on the data.
const maxBacklog = 1000

// RecoveryBound is the README's promise: once a quorum can talk, writes resume within this time.
func RecoveryBound(roundTrip, sync time.Duration) time.Duration {
	return 3*time.Second + 50*(roundTrip+sync)
}

// QuorumSlots returns which slots belong to a shard that has a working majority on some nodes. It does not ask for a
// leader, since electing one is part of the recovery.
func QuorumSlots(nodes []coordinator.NodeStatus) []sharding.Range {
	replicas := make(map[sharding.Shard]map[sharding.NodeID]coordinator.ShardStatus)
	for _, n := range nodes {
		for _, r := range n.Shards {
			if r.Shard == sharding.Meta || n.State != "serving" || n.Disk.State.Full() {
				continue
			}
			if replicas[r.Shard] == nil {
				replicas[r.Shard] = make(map[sharding.NodeID]coordinator.ShardStatus)
			}
			replicas[r.Shard][n.Node] = r
		}
	}

	var slots []sharding.Range
	for _, shard := range replicas {
		if newest, ok := hasQuorum(shard); ok {
			slots = append(slots, sharding.Range{First: newest.First, Last: newest.LastSlot})
		}
	}
	return slots
}

// hasQuorum reports whether a majority of a shard's voters works, and returns the replica with the longest log.
func hasQuorum(replicas map[sharding.NodeID]coordinator.ShardStatus) (newest coordinator.ShardStatus, ok bool) {
	for _, r := range replicas {
		if r.Last >= newest.Last {
			newest = r
		}
	}

	working := 0
	for _, id := range newest.Voters {
		r := replicas[id]
		runs := slices.Contains([]string{"leader", "follower", "candidate"}, r.Role) && r.Damage == nil && !r.Voteless
		caughtUp := r.Received == 0 && r.Last+1 >= newest.FirstLog && r.Applied+maxBacklog >= newest.Last
		if runs && caughtUp {
			working++
		}
	}
	return newest, working > len(newest.Voters)/2
}

// CoverAllSlots reports whether every slot is in one of the ranges.
func CoverAllSlots(ranges []sharding.Range) bool {
	next := 0
	for _, r := range slices.SortedFunc(slices.Values(ranges), func(a, b sharding.Range) int { return cmp.Compare(a.First, b.First) }) {
		if int(r.First) <= next {
			next = max(next, int(r.Last)+1)
		}
	}
	return next == sharding.Slots
}
