package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

func deleteCommand(t *cli) *cobra.Command {
	return t.connects(&cobra.Command{
		Use:   "delete BUCKET KEY",
		Short: "Delete a key; a missing key is not an error",
		Long:  "Delete a key; a missing key is not an error." + exitsHelp,
		RunE: t.inBucket(func(ctx context.Context, b *client.Bucket, args []string) error {
			return b.Delete(ctx, args[1])
		}),
	})
}

const deleteManyHelp = `Delete many keys. Missing keys are skipped and counted. To read the keys from standard
input, one per line, pass "-" as the only argument. A line that begins with '"' is a
JSON string, and empty lines are skipped. There is no limit on the number of keys: they
are sent in calls of at most 1,000 keys, one after the other, until one fails.

With --prefix instead of keys, the command deletes all keys that begin with the prefix.
This cannot be undone. On a terminal it first shows the number of keys and asks for the
bucket's name, unless --yes is given. Without a terminal --yes is required. Keys set
while the command runs may remain.

In an ordered bucket, --from and --to delete a range in the same way: from the first key up
to, but not including, the second. Omit one of them to leave that end open.` + exitsHelp

func deleteManyCommand(t *cli) *cobra.Command {
	var format records.Format
	var keys selection
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete-many BUCKET KEY...",
		Short: "Delete many keys; missing keys are skipped",
		Long:  deleteManyHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := keys.check(cmd); err != nil {
				return err
			}
			if keys.Range == (kv.Range{}) {
				return asUsed(cmd, args)
			}
			unmark(args)
			if len(args) != 1 {
				return exitcode.Usagef("with --prefix, --from or --to, delete-many takes BUCKET alone, got %d arguments", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			return t.selecting(ctx, args[0], &keys, func(b *client.Bucket) error {
				if keys.Range != (kv.Range{}) {
					return deleteSelected(ctx, t.Terminal, b, &keys, yes)
				}
				tally, err := transfer.DeleteAll(ctx, b, keyArgs(args[1:], t.In, format))
				return reportTally(t.Terminal, &tally, err, deletedKeys)
			})
		},
	}
	formatFlag(cmd.Flags(), &format)
	keys.addFlags(cmd)
	cmd.Flags().Lookup("prefix").Usage = "delete the keys that begin with `text`, instead of KEY..."
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation with --prefix, --from or --to")
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print the summary as JSON")
	return t.connects(cmd)
}

// deletedKeys describes how many keys were deleted and, if known, how many existed.
func deletedKeys(t *transfer.Tally) string {
	calls := terminal.Count(t.Calls, "call", "calls")
	switch {
	case t.Found == nil:
		return fmt.Sprintf("deleted all that existed of %s in %s", terminal.Count(t.Applied, "key", "keys"), calls)
	case *t.Found == t.Applied:
		return fmt.Sprintf("deleted %s in %s", terminal.Count(t.Applied, "key", "keys"), calls)
	default:
		return fmt.Sprintf("deleted %d of %s in %s: the others did not exist", *t.Found, terminal.Count(t.Applied, "key", "keys"), calls)
	}
}

func deleteSelected(ctx context.Context, t *terminal.Terminal, b *client.Bucket, keys *selection, yes bool) error {
	if !yes {
		what := fmt.Sprintf("This deletes the keys of bucket %q that %s.", b.Name(), keys.conditions())
		if t.CanAsk {
			n, err := keys.count(ctx, b)
			if err != nil {
				return err
			}
			what = fmt.Sprintf("This deletes %s of bucket %q that %s.", terminal.Count(n, "key", "keys"), b.Name(), keys.conditions())
		}
		if err := t.Confirm(ctx, what, b.Name()); err != nil {
			return err
		}
	}
	n, err := keys.delete(ctx, b)
	if err != nil {
		return exitcode.Hint(fmt.Errorf("%s deleted, then: %w", terminal.Count(n, "key", "keys"), err), "run the same command again to continue")
	}
	return t.Result(map[string]int{"applied": n}, "deleted %s\n", terminal.Count(n, "key", "keys"))
}
