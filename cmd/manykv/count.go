package main

import (
	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
)

const countHelp = `Print the number of keys in a bucket, or of those that begin with --prefix. The nodes
scan all keys but send only the counts. Keys set or deleted while the command runs may
or may not be counted.

In an ordered bucket, the nodes scan only the matching keys, and --from and --to select
a range: from the first key up to, but not including, the second.` + exitsHelp

func countCommand(t *cli) *cobra.Command {
	var keys selection
	cmd := &cobra.Command{
		Use:   "count BUCKET",
		Short: "Print the number of keys in a bucket",
		Long:  countHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := keys.check(cmd); err != nil {
				return err
			}
			return t.selecting(cmd.Context(), args[0], &keys, func(b *client.Bucket) error {
				n, err := keys.count(cmd.Context(), b)
				if err == nil {
					t.Out.Printf("%d\n", n)
				}
				return err
			})
		},
	}
	keys.addFlags(cmd)
	return t.connects(cmd)
}
