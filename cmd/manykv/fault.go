package main

import (
	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/local"
)

func faultCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "fault FAULT [ARGUMENT...]",
		Short: "Cause a fault in a cluster of 'manykv up', to test your program",
		Long: `Cause a fault in the cluster that 'manykv up' runs in a directory, and return once it is
in force. It cannot affect any other cluster. The faults are those of Go's package kvtest:

` + local.FaultHelp() + `
With keys, a fault waits for a write to one of them. It replaces an earlier one that still
waits for a write. Faults of shards, disks and nodes last until heal. Nodes are called n1,
n2 and so on.

Nodes report lost messages and failed shards at once instead of at their deadline. Clients
that retry then hide a single loss. No fault loses an acknowledged write.`,
		RunE: func(cmd *cobra.Command, args []string) error { return local.RequestFault(cmd.Context(), dir, args) },
	}
	cmd.Flags().StringVar(&dir, "dir", local.DefaultDir, "directory of the cluster")
	return cmd
}
