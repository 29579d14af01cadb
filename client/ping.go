package client

import (
	"context"
	"fmt"
)

// Ping checks that the cluster serves this client, for readiness checks. It makes one read that a quorum of the
// meta group confirms, whatever Config.Read is, and needs no rights to any bucket. Without a quorum, it returns
// kv.ErrUnavailable at its deadline, so give ctx a short one.
//
// In a cluster with more nodes than replicas, it succeeds while some other shards are down. Client.Status reports those.
func (c *Client) Ping(ctx context.Context) error {
	if _, err := c.OneSlotByDefault(ctx, "ping"); err != nil { // the cheapest confirmed read
		return fmt.Errorf("ping: %w", err)
	}
	return nil
}
