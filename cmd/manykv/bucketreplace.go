package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/loads"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
)

const replacedWritesHelp = `Writes to the old contents do not carry over: whatever programs write to the bucket
before the switch, even during the load, is not in the new contents.`

const bucketReplaceHelp = `Give bucket NAME the contents of the bucket in --with, whose own name becomes free. No pairs
are copied. Readers see the old contents or the new, never a mixture, and watchers get a
reset. NAME keeps its grants and its quota. If it does not exist, the other bucket is renamed.

` + replacedWritesHelp + `

The old contents are deleted without a question, unless --keep-as gives them another name.
The summary then has the command that brings them back. That name must be free, or have
contents that an earlier replacement of NAME has kept, which are then deleted.

The command needs the role admin for all of these names, and every shard must be available.
It refuses new contents that are empty, exceed the quota, or lack an option of the old ones.
It also refuses those with less than 90% of the current pairs, unless --min-pairs sets another
minimum. Contents that --keep-as has kept from NAME need only 90% of the pairs that they had then.
A failure replaces nothing, unless the error says that the outcome is unknown: a switch that
has begun finishes by itself.

The new contents keep their own choice of --one-slot or --spread. If they were made with
neither, and NAME has one of these options or is a Redis database, the command first converts
them, as 'manykv bucket set' does. That copies their pairs. An undo never converts.

'manykv import --replace' loads and replaces a bucket in one command.` + exitsHelp

const bucketRenameHelp = `Give a bucket another name, which must be free. No pairs are copied. The bucket keeps its
options and its quota, but grants belong to names. Programs that use the old name get
"no such bucket".

If the Redis port serves the new name, a bucket that was made without --one-slot or --spread
is first copied into one slot, as by 'manykv bucket set --one-slot'.

The command needs the role admin for both names, and every shard must be available.` + exitsHelp

// replaceFlags are the flags of commands that can replace the bucket that they load.
type replaceFlags struct {
	replace bool
	kv.ReplaceOptions
}

func (r *replaceFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&r.replace, "replace", false, "load into a new bucket, which replaces the whole bucket once it is complete")
	addReplaceOptions(cmd, &r.ReplaceOptions)
}

func (r *replaceFlags) check() error {
	if !r.replace && r.ReplaceOptions != (kv.ReplaceOptions{}) {
		return exitcode.Usagef("--keep-as and --allow-empty need --replace")
	}
	return nil
}

func addReplaceOptions(cmd *cobra.Command, o *kv.ReplaceOptions) {
	cmd.Flags().StringVar(&o.KeepAs, "keep-as", "", "keep the replaced contents under this `name` instead of deleting them")
	cmd.Flags().BoolVar(&o.AllowEmpty, "allow-empty", false, "replace the bucket even if the new contents have no pairs")
}

func addMinPairs(cmd *cobra.Command, to *string) {
	check := func(text string) (string, error) {
		_, err := reload.ParseMinPairs(text)
		return text, err
	}
	cmd.Flags().Var(&parsed{kind: "number|percent", set: parseTo(to, check)}, "min-pairs",
		"refuse new contents with fewer pairs than a number, such as 5000, or a share of the old pairs (default 90%)")
}

func bucketReplaceCommand(t *cli) *cobra.Command {
	var with string
	var o loads.Options
	cmd := &cobra.Command{
		Use:   "replace NAME",
		Short: "Replace a whole bucket with another one while programs read it",
		Long:  bucketReplaceHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			if with == "" {
				return exitcode.Usagef("--with is missing, want the bucket that has the new contents")
			}
			t.printsCommands()
			return t.connect(cmd.Context(), func(c *client.Client) error {
				o.Transfer = t.transferConfig()
				sum, err := loads.Replace(cmd.Context(), c, args[0], with, o)
				if err != nil {
					return err
				}
				if t.AsJSON {
					return t.Out.JSON(sum)
				}
				sum.Print(t.Out)
				return nil
			})
		},
	}
	cmd.Flags().StringVar(&with, "with", "", "the `bucket` that has the new contents (required)")
	addReplaceOptions(cmd, &o.ReplaceOptions)
	addMinPairs(cmd, &o.MinPairs)
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print the summary as JSON")
	return t.connects(cmd)
}

func bucketRenameCommand(t *cli) *cobra.Command {
	return t.connects(&cobra.Command{
		Use:   "rename NAME NEW-NAME",
		Short: "Give a bucket another name",
		Long:  bucketRenameHelp,
		RunE: t.connected(func(ctx context.Context, c *client.Client, args []string) error {
			t.printsCommands()
			return loads.Rename(ctx, c, t.transferConfig(), args[0], args[1])
		}),
	})
}
