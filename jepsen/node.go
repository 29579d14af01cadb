//go:build unix

package jepsen

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// Node is one node under test: a process with its address, its directory, and
// perhaps a disk that can fail.
type Node struct {
	*Process
	// Program is what the node runs after its next start.
	Program Program
	Addr    string // host:port
	Redis   string // host:port for Redis clients
	Dir     string // the data directory
	Disk    Disk   // the disk that holds Dir; nil for the machine's own, which must not fail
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

// wipe empties the node's data directory. The node must not be running.
func (n *Node) wipe() error {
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
