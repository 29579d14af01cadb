//go:build linux

package testbed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/manykv/manykv/jepsen/disk"
)

// Node is one node under test: a process with its address, its directory, and
// perhaps a disk that can fail.
type Node struct {
	*Process
	// Program is what the node runs after its next start.
	Program Program
	Addr    string     // host:port
	Redis   string     // host:port for Redis clients
	Dir     string     // the data directory
	Disk    *disk.Disk // the disk that holds Dir; nil for the machine's own, which must not fail
	// ClockFile is the file that sets how far the wall clock is ahead, for builds that read
	// it; otherwise "".
	ClockFile string
}

// SetClock sets how far the node's wall clock is ahead.
func (n *Node) SetClock(ahead time.Duration) error {
	next := n.ClockFile + ".next"
	if err := os.WriteFile(next, fmt.Appendf(nil, "%d", ahead.Nanoseconds()), 0o644); err != nil {
		return err
	}
	return os.Rename(next, n.ClockFile)
}

// Wipe empties the node's data directory. The node must not be running.
func (n *Node) Wipe() error {
	entries, err := os.ReadDir(n.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(n.Dir, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// KillNodes kills nodes simultaneously and waits until they are gone.
func KillNodes(nodes ...*Node) error {
	processes := make([]*Process, len(nodes))
	for i, node := range nodes {
		processes[i] = node.Process
	}
	return Kill(processes...)
}

// StartNodes starts nodes. None of them may be running.
func StartNodes(nodes ...*Node) error {
	var errs []error
	for _, node := range nodes {
		errs = append(errs, node.Start())
	}
	return errors.Join(errs...)
}

// StopTime is how long a node may take to exit after SIGTERM: it first hands over its
// shards, which takes longer during other faults.
const StopTime = 30 * time.Second

// Update restarts a running node with another program, after killing it or stopping it as an
// operator would.
func Update(node *Node, next Program, killed bool) error {
	end := func() error { return node.Stop(StopTime) }
	if killed {
		end = func() error { return Kill(node.Process) }
	}
	if err := end(); err != nil {
		return err
	}
	node.Program = next
	return node.Start()
}
