//go:build unix

package jepsen

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// exchange restarts a node with another version of manykv, as an update does, or with its
// own version again. The node keeps that version after the fault, so that other faults meet
// mixed versions.
func (j *injection) exchange() error {
	node, killed, at := j.node(), j.rand.IntN(3) == 0, j.rand.IntN(len(j.n.Releases))
	if err := j.holdNodes(node); err != nil {
		return err
	}
	next := j.n.Releases[at]
	if node.Program.Release != "" {
		next = j.n.own
	}
	how := "stopped"
	if killed {
		how = "killed"
	}
	j.detail("%s, continues as %v", how, next)
	return Update(node, next, killed)
}

// Update restarts a running node with another program, after killing it or stopping it as an
// operator would.
func Update(node *Node, next Program, killed bool) error {
	end := func() error { return node.Stop(stopTime) }
	if killed {
		end = func() error { return Kill(node.Process) }
	}
	if err := end(); err != nil {
		return err
	}
	node.Program = next
	return node.Start()
}

// restoreVersions restarts nodes with their own version.
func (n *Nemesis) restoreVersions() error {
	var errs []error
	for _, node := range n.Nodes {
		if node.Program.Path != n.own.Path {
			errs = append(errs, Update(node, n.own, false))
		}
	}
	return errors.Join(errs...)
}

// upgrade restarts all nodes with their own version, which they keep from now on, so that shards can split.
func (n *Nemesis) upgrade(ctx context.Context, round int) error {
	err := n.do(ctx, round, planned{kind: kind{name: Exchange, do: func(j *injection) error {
		if err := j.holdNodes(n.Nodes...); err != nil {
			return err
		}
		j.detail("all continue as %v, and the format version is upgraded", n.own)
		for _, node := range n.Nodes {
			node.Program = n.own
		}
		ctx, cancel := context.WithTimeout(j.uncancelled(), catchUpTime+time.Duration(len(n.Nodes))*stopTime)
		defer cancel()
		return n.Upgrade(ctx, n.Nodes)
	}}})
	n.Releases, n.Upgrade = nil, nil
	n.findPossible()
	return err
}

// rise waits until the cluster has the newest format version. If the nodes' setting holds it
// back, it restarts them without the setting, one after the other, and calls recovered after each.
func (c *Cluster) rise(ctx context.Context, asking *client.Client, nodes []*Node, recovered func(context.Context) error) error {
	held := c.setup.ClusterVersion != 0
	c.setup.ClusterVersion = 0
	for _, node := range nodes {
		if !held {
			break
		}
		if err := errors.Join(Update(node, node.Program, false), recovered(ctx)); err != nil {
			return err
		}
	}
	return until(ctx, ask, func() error {
		statuses, err := asking.Status(ctx)
		if err != nil {
			return err
		}
		for _, n := range statuses {
			if n.Err != nil {
				return fmt.Errorf("node %s: %w", n.Node, n.Err)
			}
			if got := n.Status.ClusterVersion; got != kv.NewestVersion {
				return fmt.Errorf("node %s has format version %d, want %d", n.Node, got, kv.NewestVersion)
			}
		}
		return nil
	})
}
