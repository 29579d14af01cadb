package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// checkingNode is a cluster whose node n1 runs check 2 for a while, and then has the final status.
type checkingNode struct {
	states
	refusal error
	final   *coordinator.NodeStatus
	polls   int
}

func (c *checkingNode) Nodes(context.Context) (*sharding.Map, error) {
	return &sharding.Map{Meta: sharding.Group{Replicas: []sharding.NodeID{"n1", "n2"}}}, nil
}

func (c *checkingNode) StartCheck(context.Context, sharding.NodeID) (uint64, error) {
	if c.refusal != nil {
		return 0, c.refusal
	}
	return 2, nil
}

func (c *checkingNode) Status(context.Context) ([]client.Status, error) {
	s := client.Status{Node: "n1", Status: c.final}
	c.polls++
	if c.polls < 4 {
		s.Status = afterCheck(coordinator.Check{Number: 1})
		s.Status.Check.Running = coordinator.Check{Number: 2, Requested: true}
	}
	return []client.Status{s}, nil
}

func afterCheck(last coordinator.Check, shards ...coordinator.ShardStatus) *coordinator.NodeStatus {
	return &coordinator.NodeStatus{Check: coordinator.CheckStatus{Last: last}, Shards: shards}
}

func TestCheckSucceedsOnlyIfAllNodesAreIntact(t *testing.T) {
	clean := coordinator.Check{Number: 2}
	for _, c := range []struct {
		says    string
		ok      bool
		refusal error
		final   *coordinator.NodeStatus
		n2      state
	}{
		{says: "of 1 shard are equal", ok: true, final: afterCheck(clean)},
		{says: "shards [0] were not compared", final: afterCheck(clean), n2: state{index: 1}},
		{says: "the replicas differ", final: afterCheck(clean), n2: state{hash: 1}},
		{says: "no hash from n2", final: afterCheck(clean), n2: state{err: errors.New("silence")}},
		{says: "n1: table 7", final: afterCheck(coordinator.Check{Number: 2, Damaged: 1, Damage: "table 7"})},
		{says: "n1: too many files", final: afterCheck(coordinator.Check{Number: 2, Error: "too many files"})},
		{says: "not repaired yet", final: afterCheck(clean, coordinator.ShardStatus{Damage: &coordinator.Damage{}})},
		{says: "check again", final: afterCheck(coordinator.Check{Number: 1})},
		{says: "n1: no answer"},
		{says: kv.ErrAccessDenied.Error(), refusal: kv.ErrAccessDenied},
		{says: kv.ErrUnavailable.Error(), refusal: kv.ErrUnavailable},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, stdout, _ := newProgram("")
			node := &checkingNode{states: states{"n1": {{}}, "n2": {c.n2}}, refusal: c.refusal, final: c.final}
			err := checkData(t.Context(), p.cli, node, false)
			if got := fmt.Sprint(stdout.String(), err); (err == nil) != c.ok || !strings.Contains(got, c.says) {
				t.Errorf("got %s\nwant %q, and success: %t", got, c.says, c.ok)
			}
		})
	}
}
