package client

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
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
	due     atomic.Bool               // set when hasGenerations may ask again
}

// raise records that the cluster has at least a version.
func (f *knownFormat) raise(version int64) {
	for known := f.version.Load(); known < version; known = f.version.Load() {
		f.version.CompareAndSwap(known, version)
	}
}

// pause sets due after formatPause.
func (f *knownFormat) pause() { time.AfterFunc(formatPause, func() { f.due.Store(true) }) }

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
	c.askFormat(ctx, formatTimeout)
	return c.format.version.Load() >= version
}

// hasGenerations is supports for kv.SwitchVersion, but asks in the background. Before that version, every
// call comes here, so it does not even read the clock.
func (c *connection) hasGenerations() bool {
	if c.format.version.Load() >= kv.SwitchVersion {
		return true
	}
	if c.format.due.Load() && c.format.due.Swap(false) {
		go func() {
			c.askFormat(c.client.ctx, askTimeout)
			c.format.pause()
		}()
	}
	return false
}

func (c *connection) askFormat(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var status coordinator.NodeStatus
	answer, err := c.askAny(ctx, wire.MethodStatus, nil)
	if err == nil && json.Unmarshal(answer, &status) == nil {
		c.format.raise(int64(status.ClusterVersion))
	}
}
