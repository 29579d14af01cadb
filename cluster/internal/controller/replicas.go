package controller

import (
	"context"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// setReplicas serves an operator's request to change the number of replicas. Only the number is recorded. The placer
// compares each shard with it, so neither a new leader nor another number needs to know how far the change has come.
func (c *Controller) setReplicas(ctx context.Context, count uint8) error {
	m, err := c.confirmedMap(ctx)
	if err != nil {
		return err
	}
	if err := c.requireVersion(ctx, m, "changes to the number of replicas", kv.ReplicasVersion); err != nil {
		return err
	}
	return c.decideNodes(ctx, catalogue.AppendReplicas(nil, count))
}

// addsSurplus reports whether a shard's move adds a replica that it no longer needs, because the number was lowered.
func addsSurplus(m *sharding.Map, g *sharding.Group) bool {
	return g.Shard != sharding.Meta && g.Adding != "" && g.Removing == "" && len(g.Replicas) >= m.Replicas
}
