package controller

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func (c *testCluster) countReplicas() (count int) {
	for _, g := range c.catalogue.Map().Groups {
		count += len(g.Replicas)
	}
	return count
}

// The outage begins between two inspections, so the placer has not noticed it.
func TestALowerNumberOfReplicasWaitsForTheEndOfAnOutage(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		controller, stop := c.founded()
		defer stop()
		time.Sleep(inspectEvery / 4)
		shards := len(c.first.Groups)
		c.set(func() { c.leaderless = c.first.Groups[shards-1].Shard })
		if err := controller.setReplicas(t.Context(), 1); !errors.Is(err, kv.ErrBusy) || c.catalogue.Map().Replicas != 3 {
			t.Errorf("got %v and %d replicas, want a refusal", err, c.catalogue.Map().Replicas)
		}

		c.decide(catalogue.AppendReplicas(nil, 1))
		time.Sleep(2 * inspectEvery)
		if got := c.countReplicas(); got != 3*shards {
			t.Errorf("%d replicas are left during the outage, want all %d", got, 3*shards)
		}
		testkit.Must(t, controller.setReplicas(t.Context(), 3))

		c.set(func() { c.leaderless = math.MaxUint32 })
		testkit.Must(t, controller.setReplicas(t.Context(), 1))
		time.Sleep(time.Minute)
		if got := c.countReplicas(); got != shards {
			t.Errorf("%d replicas are left after the outage, want %d", got, shards)
		}
	})
}

// Its leader has not stepped down yet.
func TestOnlyARunningNodeLeavesAShardWithoutAQuorum(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.nodes["n2"].silent, c.nodes["n3"].silent = true, true
		controller := new(Controller).Init(c.config())
		if err := controller.removeNode(t.Context(), "n2", ""); !errors.Is(err, kv.ErrBusy) {
			t.Errorf("removing a silent node: got %v, want %v", err, kv.ErrBusy)
		}
		testkit.Must(t, controller.removeNode(t.Context(), "n1", ""))
		c.nodes["n3"].silent = false
		testkit.Must(t, controller.removeNode(t.Context(), "n2", ""))
	})
}
