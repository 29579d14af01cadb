package check

import (
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/sharding"
)

func TestAQuorumNeedsWorkingReplicasButNoLeader(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*coordinator.NodeStatus)
		want   bool
	}{
		"two of three voters": {func(*coordinator.NodeStatus) {}, true},
		"a starting node":     {func(n *coordinator.NodeStatus) { n.State = "waiting" }, false},
		"a full disk":         {func(n *coordinator.NodeStatus) { n.Disk.State = coordinator.DiskFull }, false},
		"a missing shard":     {func(n *coordinator.NodeStatus) { n.Shards = n.Shards[:1] }, false},
		"a joining replica":   {func(n *coordinator.NodeStatus) { n.Shards[0].Voteless = true }, false},
		"a damaged replica":   {func(n *coordinator.NodeStatus) { n.Shards[0].Role = "quarantined" }, false},
		"a backlog":           {func(n *coordinator.NodeStatus) { n.Shards[0].Applied = 1 }, false},
	} {
		nodes := []coordinator.NodeStatus{{Node: "n1", State: "serving"}, {Node: "n2", State: "serving"}}
		for i := range nodes {
			for half := range uint16(2) {
				nodes[i].Shards = append(nodes[i].Shards, coordinator.ShardStatus{
					Shard: sharding.Shard(half + 1), Role: "follower", Voters: []sharding.NodeID{"n1", "n2", "n3"}, Last: 5000, Applied: 4990,
					First: half * sharding.Slots / 2, LastSlot: (half+1)*sharding.Slots/2 - 1,
				})
			}
		}
		c.change(&nodes[1])
		if got := CoverAllSlots(QuorumSlots(nodes)); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
