package main

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/status"
	"github.com/manykv/manykv/sharding"
)

func shardCommand(t *cli) *cobra.Command {
	return group("shard", "List and split shards", shardListCommand(t), shardSplitCommand(t))
}

func shardListCommand(t *cli) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the shards of the cluster",
		Long: `List the shards of the cluster. The table shows each shard's slots, the estimated size of its
data on the disk of one node, the keys read and written per second in the last 5 seconds,
the node that leads it, the nodes with its replicas, and its state: "serving", or what is
unusual. Shard 0, the meta group, has no keys. The state can be

  no leader              the shard's keys are unavailable
  moving from n1 to n4   a replica is being moved
  splitting into 3 and 7 a new shard is about to take over half of the slots
  n3 unreachable         the node does not respond
  n3 quarantined         the replica was taken out of service; 'manykv status' shows why` + exitsHelp,
		RunE: t.connected(func(ctx context.Context, c *client.Client, _ []string) error {
			v, err := status.Take(ctx, c)
			if err != nil {
				return err
			}
			if t.AsJSON {
				return t.Out.JSON(v.ShardList())
			}
			status.PrintShards(t.Out, v.ShardList())
			return nil
		}),
	}
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print one JSON array")
	return t.connects(cmd)
}

func shardSplitCommand(t *cli) *cobra.Command {
	var w waiting
	cmd := &cobra.Command{
		Use:   "split N",
		Short: "Split a shard in halves",
		Long: `Split shard N in halves. A new shard takes over the upper half of its slots, on the same
nodes; after that, replicas and leaders are balanced as usual. No data is copied, and the
shard serves reads and writes meanwhile. A split cannot be undone.

This command is experimental. It needs format version 4, which a cluster gets when the
setting cluster_version is 4 on all nodes. The nodes of the shard must be reachable.` + waitsHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := strconv.ParseUint(args[0], 10, 32)
			if err != nil || n == 0 {
				return exitcode.Usagef("N %q, want the number of a shard, from 1", args[0])
			}
			return t.changeNodes(cmd.Context(), &w, func(m *sharding.Map) (*status.NodeChange, error) {
				return status.Splitting(m, sharding.Shard(n)), nil
			})
		},
	}
	w.flags(cmd)
	return t.connects(cmd)
}
