//go:build linux

package nemesis

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/manykv/manykv/jepsen/testbed"
)

// exchange restarts a node with another version of manykv, as an update does, or with its
// own version again. The node keeps that version after the fault, so that other faults meet
// mixed versions.
func (j *injection) exchange() error {
	node := j.node()
	killed := j.rand.IntN(3) == 0
	at := j.rand.IntN(len(j.n.Releases))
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
	return testbed.Update(node, next, killed)
}

// restoreVersions restarts nodes with their own version.
func (n *Nemesis) restoreVersions() error {
	var errs []error
	for _, node := range n.Nodes {
		if node.Program.Path != n.own.Path {
			errs = append(errs, testbed.Update(node, n.own, false))
		}
	}
	return errors.Join(errs...)
}

// upgrade restarts all nodes with their own version, which they keep from now on.
func (n *Nemesis) upgrade(ctx context.Context, round int) error {
	err := n.do(ctx, round, planned{kind: kind{name: Exchange, do: func(j *injection) error {
		if err := j.holdNodes(n.Nodes...); err != nil {
			return err
		}
		j.detail("all continue as %v, and the format version is upgraded", n.own)
		for _, node := range slices.Concat(n.Nodes, n.Spares) {
			node.Program = n.own
		}
		ctx, cancel := context.WithTimeout(j.uncancelled(), testbed.CatchUpTime+time.Duration(len(n.Nodes))*testbed.StopTime)
		defer cancel()
		return n.Upgrade(ctx, n.Nodes)
	}}})
	n.Releases, n.Upgrade = nil, nil
	n.findPossible()
	return err
}
