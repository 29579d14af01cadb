//go:build linux

package nemesis

import (
	"context"
	"math/rand/v2"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/jepsen/disk"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/vnet"
	"github.com/manykv/manykv/sharding"
)

func TestHealthFaultsComeEarlyAndRepairsOnlyOnce(t *testing.T) {
	const early = 10
	for _, releases := range [][]testbed.Program{nil, {{Release: "old"}}} {
		n := &Nemesis{
			Nodes: []*testbed.Node{{Disk: new(disk.Disk)}}, Net: new(vnet.Network), Admin: new(client.Client),
			Health: Names(), AtOnce: 3, Releases: releases,
		}
		n.findPossible()
		random := rand.New(rand.NewPCG(1, 0))
		var faults []Record
		for round := range 1000 {
			for i, p := range n.plan(random, round) {
				if TestsHealth(p.kind.name) && (i > 0 || releases != nil) || repairs(p.kind.name) && round >= early {
					t.Fatalf("with releases %v, fault %d of round %d is %q", releases, i, round, p.kind.name)
				}
				if round < early {
					faults = append(faults, Record{Kind: p.kind.name})
				}
			}
		}
		all := []string{SlowProcessor, SlowDisk, SlowLink, Drain, LastingDeath, DamagedTables, DamagedJournals}
		if _, err := HealthSummary(all, faults); (err == nil) != (releases == nil) {
			t.Errorf("with releases %v, the first rounds give the error %v", releases, err)
		}
	}
}

func TestTheMapAloneProvesNoRepair(t *testing.T) {
	voters := []sharding.NodeID{"n1", "n2", "n3"}
	for name, spoil := range map[string]func(clusterState){
		"":                  func(clusterState) {},
		"a silent node":     func(s clusterState) { s.nodes[2].Err = context.DeadlineExceeded },
		"a missing replica": func(s clusterState) { s.nodes[2].Status.Shards = nil },
		"an empty replica":  func(s clusterState) { s.nodes[2].Status.Shards[0].Applied = 0 },
		"damage":            func(s clusterState) { s.nodes[2].Status.Shards[0].Damage = new(coordinator.Damage) },
		"two voters":        func(s clusterState) { s.nodes[0].Status.Shards[0].Voters = voters[:2] },
		"a removed member":  func(s clusterState) { s.layout.Nodes = nil },
	} {
		s := clusterState{layout: &sharding.Map{Nodes: []sharding.Node{{ID: "n4"}}, Meta: sharding.Group{Replicas: voters}}}
		for _, id := range voters {
			status := &coordinator.NodeStatus{Shards: []coordinator.ShardStatus{{Applied: 1, Voters: voters}}}
			s.nodes = append(s.nodes, client.Status{Node: id, Status: status})
		}
		s.nodes[0].Status.Shards[0].Role = "leader"
		spoil(s)
		if err := s.rebuiltWithout("n4"); (err == nil) != (name == "") {
			t.Errorf("with %q, got the error %v", name, err)
		}
	}
}

func TestADeadNodeStaysInTheMetaGroupOnlyIfNoneCanReplaceIt(t *testing.T) {
	voters := []sharding.NodeID{"n1", "n2", "n3", "n4", "n5"}
	for name, spoil := range map[string]func(clusterState){
		"":                    func(clusterState) {},
		"a sixth node":        func(s clusterState) { s.layout.Nodes = append(s.layout.Nodes, sharding.Node{ID: "n6"}) },
		"another silent node": func(s clusterState) { s.nodes[2].Err = context.DeadlineExceeded },
		"data on the node":    func(s clusterState) { s.layout.Groups[0].Replicas = voters[2:] },
	} {
		s := clusterState{layout: &sharding.Map{
			Meta:   sharding.Group{Replicas: voters},
			Groups: []sharding.Group{{Shard: 1, Replicas: voters[:3]}},
		}}
		for _, id := range voters {
			shards := []coordinator.ShardStatus{{Applied: 1, Voters: voters}, {Shard: 1, Applied: 1, Voters: voters[:3]}}
			s.layout.Nodes = append(s.layout.Nodes, sharding.Node{ID: id})
			s.nodes = append(s.nodes, client.Status{Node: id, Status: &coordinator.NodeStatus{Shards: shards}})
		}
		for i := range s.nodes[0].Status.Shards {
			s.nodes[0].Status.Shards[i].Role = "leader"
		}
		s.nodes[4].Err = context.DeadlineExceeded
		spoil(s)
		if err := s.rebuiltWithout("n5"); (err == nil) != (name == "") {
			t.Errorf("with %q, got the error %v", name, err)
		}
	}
}
