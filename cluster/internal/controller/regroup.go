package controller

import (
	"context"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A cluster begins to use copysets when it is founded, when it outgrows a single set, or when its operator
// asks. That needs a format version, because an older leader of the meta group would undo the moves.

// regroup serves an operator's request to use copysets.
func (c *Controller) regroup(ctx context.Context) error {
	m, err := c.confirmedMap(ctx)
	if err != nil {
		return err
	}
	if err := c.requireVersion(ctx, m, "copysets", kv.CopysetsVersion); err != nil {
		return err
	}
	return c.decideNodes(ctx, catalogue.AppendRegroup(nil))
}

// adoptsCopysets reports whether a cluster should use copysets for the moves that it is about to begin. Shards that
// are scattered already stay so until the operator asks, because gathering them moves much of the data.
func (c *Controller) adoptsCopysets(m *sharding.Map) bool {
	return c.cfg.Catalogue.Version() >= kv.CopysetsVersion && m.NeedsCopysets() && !m.Scattered()
}
