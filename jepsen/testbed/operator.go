//go:build linux

package testbed

import (
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Replace makes a node with an emptied data directory replace itself.
func (c *Cluster) Replace(ctx context.Context, node *Node) (err error) {
	ctx, cancel := context.WithTimeout(ctx, replaceTime)
	defer cancel()
	one, err := c.Dial(ctx, AnyNode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, one.Close()) }()
	m, err := one.Nodes(ctx)
	if err != nil {
		return err
	}
	before, _ := m.Node(sharding.NodeID(node.Name))
	if err := Poll(ctx, func() error { return replaceOnce(ctx, one, node, before.Storage) }); err != nil {
		return fmt.Errorf("replace node %s: %w", node.Name, err)
	}
	return AwaitCaughtUp(ctx, one, node.Name)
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

// Upgrade waits until the cluster has the newest format version. If the nodes' setting holds it
// back, it restarts them without the setting, one after the other, and calls recovered after each.
func (c *Cluster) Upgrade(ctx context.Context, asking *client.Client, nodes []*Node, recovered func(context.Context) error) error {
	if c.setup.ClusterVersion != 0 {
		c.setup.ClusterVersion = 0
		for _, node := range nodes {
			if err := errors.Join(Update(node, node.Program, false), recovered(ctx)); err != nil {
				return err
			}
		}
	}
	return Poll(ctx, func() error {
		return EachStatus(ctx, asking, func(n client.Status) error {
			if got := n.Status.ClusterVersion; got != codec.NewestVersion {
				return fmt.Errorf("node %s has format version %d, want %d", n.Node, got, codec.NewestVersion)
			}
			return nil
		})
	})
}

// CreateBucket creates a bucket. An earlier attempt may have created it although it failed.
func CreateBucket(ctx context.Context, one *client.Client, name string, options kv.BucketOptions) error {
	err := one.CreateBucketWith(ctx, name, options)
	for errors.Is(err, kv.ErrUnknown) && ctx.Err() == nil {
		err = one.CreateBucketWith(ctx, name, options)
	}
	if errors.Is(err, kv.ErrExists) {
		return nil
	}
	return err
}
