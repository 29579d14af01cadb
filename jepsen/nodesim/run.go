package nodesim

import (
	"flag"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit/virtual"
)

var verbose = flag.Bool("sim.debug", false, "whole nodes: log at the debug level, and keep the log if the run passes")

// maxVirtualTime ends a script that waits forever.
const maxVirtualTime = 6 * time.Hour

// Run starts a cluster and runs a script. A test or subtest may call it only once.
//
// The script runs in a child process, which repeats the test up to this call and ends with the script.
func Run(t *testing.T, cfg Config, script func(t *testing.T, c *Cluster)) {
	t.Helper()
	virtual.InChild(t, maxVirtualTime, func(t *testing.T) {
		c := newCluster(t, cfg)
		defer c.end()
		c.found()
		script(t, c)
	})
}
