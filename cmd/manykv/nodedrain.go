package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/topology"
	"github.com/manykv/manykv/sharding"
)

func nodeDrainCommand(t *cli) *cobra.Command {
	var w waiting
	cmd := &cobra.Command{
		Use:   "drain NAME",
		Short: "Move leaders and clients away from a node",
		Long: `Make a node hand over its leaderships, and make Go clients and Sentinel avoid it. The node
keeps its replicas and its votes. It stays drained, even across restarts, until you run
'manykv node undrain'. The change is complete when other nodes lead all its shards.

The cluster refuses if most nodes would then be drained, slow or down, or if one of the
node's shards has no other healthy node. To move the data too, use 'manykv node remove'.` + waitsHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			return t.changeNodes(cmd.Context(), &w, func(*sharding.Map) (*topology.Change, error) {
				return topology.Draining(sharding.NodeID(args[0])), nil
			})
		},
	}
	return w.flags(t, cmd)
}

func nodeUndrainCommand(t *cli) *cobra.Command {
	return t.connects(&cobra.Command{
		Use:   "undrain NAME",
		Short: "Let a drained node lead and serve again",
		Long: `Undo 'manykv node drain'. Leaders and clients return to the node within seconds, unless it
is slow or down. The command also succeeds if the node is not drained.` + exitsHelp,
		RunE: t.connected(func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.UndrainNode(ctx, args[0]); err != nil {
				return fmt.Errorf("undrain %s: %w", args[0], err)
			}
			t.Err.Printf("undrain %s: done\n", args[0])
			return nil
		}),
	})
}
