package client

import (
	"context"
	"encoding/json"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// NodeLimits asks one node for its limits of keys and values. The other fields are 0.
// It does not change Config.Limits.
func (c *Client) NodeLimits(ctx context.Context) (kv.Limits, error) {
	ctx, cancel := c.deadline(ctx)
	defer cancel()
	var status coordinator.NodeStatus
	answer, err := c.conn().askAny(ctx, wire.MethodStatus, nil)
	if err == nil {
		err = json.Unmarshal(answer, &status)
	}
	return kv.Limits{KeyBytes: status.MaxKeyBytes, ValueBytes: status.MaxValueBytes}, err
}
