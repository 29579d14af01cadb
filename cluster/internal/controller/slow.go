package controller

import (
	"context"

	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// slowWatch finds slow nodes during one term as the leader of the meta group.
type slowWatch struct{ c *Controller }

// judge returns the view with the nodes that are slow now.
func (w *slowWatch) judge(_ context.Context, _ *sharding.Map, v health.View) health.View { return v }
