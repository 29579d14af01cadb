//go:build linux

package jepsen

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/jepsen/testbed"
)

// How many more goroutines and files a node may have than before the run: for connections of
// remaining clients, and for the store.
const (
	moreGoroutines = 300
	moreFiles      = 150
	timesMore      = 2
	// replicaGoroutines is allowed for each replica that a node has gained.
	replicaGoroutines = 12
)

// checkLeaks closes all clients but the first, because connections count too, and waits until the
// nodes' figures are back to normal.
func (r *run) checkLeaks(ctx context.Context) {
	closed := r.closeClients(1)
	ctx, cancel := context.WithTimeout(ctx, healTime)
	defer cancel()
	var now []client.Status
	err := testbed.Poll(ctx, func() (err error) {
		if now, err = r.clients[0].Status(ctx); err != nil {
			return err
		}
		return leaked(r.before, now)
	})
	if err != nil {
		err = fmt.Errorf("%w (%s)", err, openFileKinds(r.cluster.Nodes))
	}
	r.check("no leaks", errors.Join(closed, err), figuresOf(now))
}

// leaked returns an error that names the nodes with more goroutines or open files than allowed. A node that was
// added is compared with the first founder.
func leaked(before, now []client.Status) error {
	had := make(map[string]client.Status)
	for _, n := range before {
		had[string(n.Node)] = n
	}
	for _, n := range now {
		b, founder := had[string(n.Node)]
		if !founder {
			b = before[0]
		}
		if n.Err != nil || b.Err != nil || b.Status == nil {
			return fmt.Errorf("node %s reports no figures: %w", n.Node, errors.Join(n.Err, b.Err))
		}
		gained := max(0, len(n.Status.Shards)-len(b.Status.Shards))
		if g, limit := n.Status.Goroutines, timesMore*b.Status.Goroutines+moreGoroutines+gained*replicaGoroutines; g > limit {
			return fmt.Errorf("node %s has %d goroutines, %d before, want at most %d", n.Node, g, b.Status.Goroutines, limit)
		}
		if f, limit := n.Status.OpenFiles, timesMore*b.Status.OpenFiles+moreFiles; f > limit {
			return fmt.Errorf("node %s has %d open files, %d before, want at most %d", n.Node, f, b.Status.OpenFiles, limit)
		}
	}
	return nil
}

// figuresOf formats the goroutines, open files and caches of nodes.
func figuresOf(nodes []client.Status) string {
	var parts []string
	for _, n := range nodes {
		if n.Status != nil {
			s, c := n.Status, n.Status.Cache
			parts = append(parts, fmt.Sprintf("%s: %d replicas, %d goroutines, %d files, %d MiB, value cache %d of %d KiB with %d recent hits and %d misses",
				n.Node, len(s.Shards), s.Goroutines, s.OpenFiles, s.MemoryBytes>>20, c.Bytes>>10, c.Limit>>10, c.RecentHits, c.RecentMisses))
		}
	}
	return strings.Join(parts, "; ")
}

// openFileKinds formats how many tables, journal segments and sockets each node has open.
func openFileKinds(nodes []*testbed.Node) string {
	var parts []string
	for _, n := range nodes {
		var tables, segments, sockets int
		links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.Pid())) // the pattern is valid
		for _, link := range links {
			target, _ := os.Readlink(link) // the file may be closed by now
			switch {
			case strings.Contains(target, ".sst"):
				tables++
			case strings.Contains(target, ".wal"):
				segments++
			case strings.HasPrefix(target, "socket:"):
				sockets++
			}
		}
		parts = append(parts, fmt.Sprintf("%s: %d tables, %d segments, %d sockets", n.Name, tables, segments, sockets))
	}
	return strings.Join(parts, "; ")
}
