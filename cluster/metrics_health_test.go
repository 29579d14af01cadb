package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

func TestMetricsNameTheNodesThatAreNotHealthy(t *testing.T) {
	slow := health.Slowness{Cause: health.Disk}
	view := health.View{Nodes: map[sharding.NodeID]health.Node{
		"n1": {Drained: time.Now()},
		"n2": {Slow: slow},
		"n3": {Slow: slow, Down: health.Outage{Since: time.Now(), Lost: true}},
		"n4": {Relapses: 1},
	}}
	g := &metricsSnapshot{status: coordinator.NodeStatus{Node: "n1", Health: view}}
	var got []string
	for _, s := range memberConditions(g) {
		got = append(got, fmt.Sprint(s.labels))
	}
	slices.Sort(got)
	if want := []string{"[n1 drained ]", "[n2 slow disk]", "[n3 lost ]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	with := sharding.Group{Replicas: []sharding.NodeID{"n1", "n2", "n3"}}
	without := sharding.Group{Replicas: []sharding.NodeID{"n1", "n2", "n4"}}
	if got := lostReplicas(g, &sharding.Map{Meta: with, Groups: []sharding.Group{without, with}}); got != 2 {
		t.Errorf("got %d lost replicas, want 2", got)
	}
}

func TestLeadersReportWhichVotersLag(t *testing.T) {
	followers := map[sharding.NodeID]coordinator.FollowerState{
		"n2": coordinator.FollowerCurrent, "n3": coordinator.FollowerLagging, "n4": coordinator.FollowerNeedsSnapshot,
	}
	shards := []coordinator.ShardStatus{{Shard: 1, Role: "leader", Followers: followers}, {Shard: 2, Role: "follower"}}
	var got []string
	for _, s := range laggingVoters(&metricsSnapshot{status: coordinator.NodeStatus{Node: "n1", Shards: shards}}) {
		got = append(got, fmt.Sprint(s))
	}
	slices.Sort(got)
	if want := []string{"{0 [1 n1]}", "{0 [1 n2]}", "{1 [1 n3]}", "{1 [1 n4]}"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
