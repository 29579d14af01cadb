package client

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
)

const (
	// formatTimeout bounds the delay that asking for the format version adds to a call.
	formatTimeout = 500 * time.Millisecond
	// formatPause separates the questions of a client that has not seen the version it wants.
	formatPause = 10 * time.Second
)

// knownFormat is what a client has learned about its cluster's format version, which only rises.
type knownFormat struct {
	version atomic.Int64
	asked   atomic.Pointer[time.Time] // the time of the last question; nil before the first
}

// supports reports whether the cluster is known to have a format version. A client must not find out
// by trying a write: if the refusal were lost, the outcome would be unknown, and no shard could settle it.
func (c *connection) supports(ctx context.Context, version int64) bool {
	if c.format.version.Load() >= version {
		return true
	}
	last := c.format.asked.Load()
	if last != nil && time.Since(*last) < formatPause || !c.format.asked.CompareAndSwap(last, new(time.Now())) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, formatTimeout)
	defer cancel()
	var status coordinator.NodeStatus
	answer, err := c.askAny(ctx, wire.MethodStatus, nil)
	if err == nil && json.Unmarshal(answer, &status) == nil {
		c.format.version.Store(int64(status.ClusterVersion))
	}
	return c.format.version.Load() >= version
}
