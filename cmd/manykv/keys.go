package main

import (
	"context"
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/terminal"
)

const keysHelp = `List the keys of a bucket, one per line, ordered by hash: the order looks random but is
stable. Keys that would be ambiguous as plain text, such as the empty key or a key with a
line break, are printed as JSON strings. 'manykv get-many BUCKET -' and 'delete-many'
can read this output:

  manykv keys files | manykv get-many files -
  manykv keys files --limit 100              the first 100, and the next cursor
  manykv keys files --cursor CURSOR --limit 100

With --prefix, the nodes scan all keys, because keys are stored in hash order, but send
only the matching ones. With --sorted, nothing is printed until all keys have been
received.

The listing is not a snapshot: a key set or deleted while the command runs may or may
not be listed. Every other key is listed exactly once. Keys are printed as they arrive,
in pages of at most 1,000. If a page fails after several attempts, if the command is
interrupted, or if --limit ends the listing, the cursor of the next page is printed on
standard error. A cursor is a number, and 0 is the beginning. A bucket that has been replaced,
restored or recreated refuses its earlier cursors.

In an ordered bucket ('manykv bucket set --ordered'), the nodes scan only the matching keys,
and the keys are printed in byte order as they arrive. --from and --to select a range: from
the first key up to, but not including, the second. Instead of a cursor, an incomplete
listing prints the --from with which to continue. Only --cursor, and --limit without
--sorted, --from or --to, still list in hash order.` + exitsHelp

// keysOptions are the flags of keys.
type keysOptions struct {
	cursor uint64
	limit  uint64
	sorted bool
	selection
}

func keysCommand(t *cli) *cobra.Command {
	var o keysOptions
	cmd := &cobra.Command{
		Use:   "keys BUCKET",
		Short: "List the keys of a bucket, one per line",
		Long:  keysHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.CalledAs() == "ls" && len(args) == 0 {
				return nil // other tools list the top level
			}
			return asUsed(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return t.connect(cmd.Context(), func(c *client.Client) error { return listBuckets(cmd.Context(), t.Terminal, c, "name", false) })
			}
			if o.sorted && cmd.Flags().Changed("cursor") {
				return exitcode.Usagef("--cursor works only in hash order, not with --sorted")
			}
			if err := o.check(cmd, "cursor"); err != nil {
				return err
			}
			return t.selecting(cmd.Context(), args[0], &o.selection, func(b *client.Bucket) error {
				b = b.Pinned() // a listing that resumes after an error must not continue in other contents
				// Scripts that page with cursors keep working when their bucket becomes ordered.
				if cmd.Flags().Changed("cursor") || o.limit > 0 && !o.sorted && !o.ranged {
					return listKeys(cmd.Context(), t.Terminal, b, b.Cursor, &o)
				}
				return t.listInBestOrder(cmd.Context(), b, &o)
			})
		},
	}
	cmd.Flags().Uint64Var(&o.cursor, "cursor", 0, "start at this cursor, printed by an earlier listing")
	cmd.Flags().Uint64Var(&o.limit, "limit", 0, "maximum number of keys to list; 0 means no limit")
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print every key as a JSON string")
	o.addFlags(cmd)
	cmd.Flags().BoolVar(&o.sorted, "sorted", false, "sort the keys by their bytes")
	return t.connects(cmd)
}

// listInBestOrder lists keys in byte order if that is cheap or requested.
func (t *cli) listInBestOrder(ctx context.Context, b *client.Bucket, o *keysOptions) (err error) {
	ordered := o.ranged
	if !ordered {
		ordered, err = t.ordered(ctx, b)
	}
	switch {
	case err != nil:
		return err
	case ordered:
		return listRange(ctx, t.Terminal, &source{Bucket: b, byKey: true, left: o.Range}, o.limit)
	case o.sorted:
		return listSorted(t.Terminal, b.SortedKeys(ctx, o.Prefix), o.limit)
	}
	return listKeys(ctx, t.Terminal, b, b.Cursor, o)
}

// keyLine returns how a key is printed.
func keyLine(t *terminal.Terminal) func(key string) string {
	if t.AsJSON {
		return records.QuotedKey
	}
	return records.KeyLine
}

// listKeys prints each page as it arrives.
func listKeys(ctx context.Context, t *terminal.Terminal, from transfer.Lister, hash func(key string) uint64, o *keysOptions) error {
	line, left := keyLine(t), o.limit
	out, flush := t.Out.Buffered()
	for pg, err := range transfer.Pages(ctx, from, o.Prefix, o.cursor) {
		if err != nil {
			return exitcode.Hint(err, fmt.Sprintf("continue with --cursor %d", pg.Cursor))
		}
		if o.limit > 0 {
			pg = pg.Cut(left, hash)
		}
		for _, key := range pg.Keys {
			out.Printf("%s\n", line(key))
		}
		if err := flush(); err != nil {
			return exitcode.Hint(err, fmt.Sprintf("continue with --cursor %d; some keys may be printed twice", pg.Cursor))
		}
		left -= min(left, uint64(len(pg.Keys)))
		if o.limit > 0 && left == 0 && pg.Next != 0 {
			t.Err.Printf("continue with --cursor %d\n", pg.Next)
			return nil
		}
	}
	return nil
}

// listRange prints each page of a range as it arrives.
func listRange(ctx context.Context, t *terminal.Terminal, from transfer.Lister, limit uint64) error {
	line := keyLine(t)
	printed := uint64(0)
	hint := ""
	out, flush := t.Out.Buffered()
	for pg, err := range transfer.Pages(ctx, from, "", 0) {
		if err != nil {
			if hint != "" {
				err = exitcode.Hint(err, hint)
			}
			return err
		}
		for _, key := range pg.Keys {
			printed++
			if limit > 0 && printed > limit {
				err := flush()
				t.Err.Printf("continue with --from %s\n", terminal.ShellWord(key))
				return err
			}
			out.Printf("%s\n", line(key))
		}
		if err := flush(); err != nil {
			return err
		}
		hint = fmt.Sprintf("continue with --from %s; that key will be printed again", terminal.ShellWord(pg.Keys[len(pg.Keys)-1]))
	}
	return nil
}

// listSorted prints keys as they arrive.
func listSorted(t *terminal.Terminal, keys iter.Seq2[string, error], limit uint64) error {
	line := keyLine(t)
	out, flush := t.Out.Buffered()
	printed := uint64(0)
	for key, err := range keys {
		if err != nil {
			return err
		}
		out.Printf("%s\n", line(key))
		printed++
		if printed == limit {
			break
		}
	}
	return flush()
}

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
