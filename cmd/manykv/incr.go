package main

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
)

const incrHelp = `Add DELTA to the number stored in a key, and print the result. DELTA defaults to 1:

  manykv incr stats visits
  manykv incr stats visits -5

A key without a value counts as 0. Numbers are stored as decimal text, as written by
'manykv set stats visits 7', and range from -9223372036854775808 to 9223372036854775807.
If the value is not such a number, or the result would be out of range, the command
fails and changes nothing. If it fails with an unknown outcome, DELTA may have been
added once; running the command again adds it again.

With --ttl, a key that the command creates expires after that time. An existing key keeps
its expiry, so a rate limit resets at the end of its window.` + exitsHelp

func incrCommand(t *cli) *cobra.Command {
	var lasts ttl
	cmd := &cobra.Command{
		Use:   "incr BUCKET KEY [DELTA]",
		Short: "Add to the number stored in a key, and print the result",
		Long:  incrHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			delta := int64(1)
			if len(args) > 2 {
				var err error
				if delta, err = strconv.ParseInt(args[2], 10, 64); err != nil {
					return exitcode.Usagef("DELTA %q, want a 64-bit integer, such as 5 or -5", args[2])
				}
			}
			return t.bucket(cmd.Context(), args[0], func(b *client.Bucket) error {
				sum, err := lasts.of(b).Increment(cmd.Context(), args[1], delta)
				if err == nil {
					t.Out.Printf("%d\n", sum)
				}
				return err
			})
		},
	}
	lasts.add(cmd.Flags(), "a new key")
	t.creates(cmd)
	return t.connects(cmd)
}
