//go:build linux

package nemesis

import (
	"errors"
	"syscall"

	"github.com/manykv/manykv/jepsen/disk"
	"github.com/manykv/manykv/jepsen/testbed"
)

// allJournalsFail makes writes to all nodes' journals fail for a while, and then restarts the nodes.
// If only one node ignores such an error, the other replicas hide the loss.
func (j *injection) allJournalsFail() error {
	nodes := j.n.Nodes
	if err := j.holdNodesWithDisks(nodes...); err != nil {
		return err
	}
	var err error
	for _, node := range nodes {
		node.ExpectExit()
		err = errors.Join(err, node.Disk.SetFault(disk.Fault{On: disk.OnWrite, Match: "*.wal", Err: syscall.EIO}))
	}
	j.wait(shortestCut, longestCut)
	err = errors.Join(err, testbed.KillNodes(nodes...))
	for _, node := range nodes {
		node.Disk.ClearFaults()
	}
	if err != nil {
		return err
	}
	return testbed.StartNodes(nodes...)
}
