package coordinator

import (
	"fmt"

	"github.com/manykv/manykv/kv"
)

// ErrFormatUnknown means that a node cannot tell yet whether its cluster has a format version.
var ErrFormatUnknown = fmt.Errorf("%w: this node does not know the cluster's format version yet", kv.ErrUnavailable)

// Supports reports whether the cluster is known to have at least the given format version. Use it
// to choose between two ways to serve a call, never to refuse one: the node may only be behind.
func (c *Coordinator) Supports(version int) bool { return c.checkFormat(version) == nil }

// checkFormat returns the error for a call that needs a format version, or nil if it can proceed.
func (c *Coordinator) checkFormat(version int) error {
	if c.cfg.CheckFormat == nil {
		return ErrFormatUnknown
	}
	return c.cfg.CheckFormat(version)
}
