package controller

import (
	"context"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

const (
	// maxWarming is the longest that a switch waits for the caches.
	maxWarming = time.Minute
	// minSwitchTime is what warming leaves of the caller's time, at least.
	minSwitchTime = 3 * time.Second
)

// warmReplacement asks the nodes to cache the new contents of a bucket that is being read. Otherwise every read would
// go to the disk after the switch. It takes at most half of the caller's time, and the switch proceeds whatever they answer.
func (c *Controller) warmReplacement(ctx context.Context, r wire.BucketRequest) {
	m := c.cfg.Peers.Map()
	target, pending, err := c.cfg.Catalogue.LookUp(r.Name)
	if err != nil || r.Op != wire.BucketReplace || m == nil || !c.leads() {
		return
	}
	source, replaced := bucketid.Of(r.ID), bucketid.Of(target.Handle)
	refused := pending.Renames != nil || r.Conditional && target.Handle != r.Target
	if refused || replaced == 0 || replaced == source {
		return
	}
	limit := maxWarming
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		limit = min(limit, left/2, left-minSwitchTime)
	}
	if limit <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	request := peer.AppendWarm(nil, source, replaced)
	wait.Each(slices.All(m.Nodes), func(_ int, node sharding.Node) {
		if node.ID == c.cfg.Self || c.cfg.Alive(node.ID) {
			_, _ = c.cfg.Peers.Call(ctx, node.ID, peer.MethodWarm, request)
		}
	})
}
