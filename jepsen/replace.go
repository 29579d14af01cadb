//go:build unix

package jepsen

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/sharding"
)

// Replace makes a node with an emptied data directory replace itself.
func (c *Cluster) Replace(ctx context.Context, node *Node) (err error) {
	ctx, cancel := context.WithTimeout(ctx, replaceTime)
	defer cancel()
	one, err := c.Dial(ctx, anyNode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, one.Close()) }()
	m, err := one.Nodes(ctx)
	if err != nil {
		return err
	}
	before, _ := m.Node(sharding.NodeID(node.Name))
	if err := until(ctx, ask, func() error { return replaceOnce(ctx, one, node, before.Storage) }); err != nil {
		return fmt.Errorf("replace node %s: %w", node.Name, err)
	}
	return caughtUp(ctx, one, node.Name)
}

// replaceOnce makes one request, as an operator would, and after a timeout checks whether the change was
// made: the leader of the meta group may be paused.
func replaceOnce(ctx context.Context, c *client.Client, node *Node, before uint64) error {
	attempt, cancel := context.WithTimeout(ctx, RequestTime)
	defer cancel()
	err := c.ReplaceNode(attempt, node.Name, node.Addr)
	if err == nil {
		return nil
	}
	m, failed := c.Nodes(ctx)
	if failed != nil {
		return errors.Join(err, failed)
	}
	if now, _ := m.Node(sharding.NodeID(node.Name)); now.Storage != before {
		return nil
	}
	return err
}
