package main

import (
	"context"
	"io"
	"iter"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/records"
)

const getManyHelp = `Print the values of many keys, one line of JSON per key, in the order requested:

  {"key":"k","value":"text"}            the value is valid UTF-8
  {"key":"k","value_base64":"AP8="}     the value is not valid UTF-8
  null                                  the key has no value
  {"key":"k","type":"hash","fields":{"name":"Ada"}}

--with-ttl adds the remaining seconds to pairs that expire, as "ttl":1799.871.

The output is always NDJSON. To read the keys from standard input, one per line, pass
"-" as the only argument. A line that begins with '"' is a JSON string, which is how
'manykv keys' prints keys with line breaks. Empty lines are skipped. There is no limit
on the number of keys: they are requested in calls of at most 1,000 keys, one after the
other, and the values are printed as each call returns.` + exitsHelp

func getManyCommand(t *cli) *cobra.Command {
	var format records.Format
	var lasting bool
	cmd := &cobra.Command{
		Use:   "get-many BUCKET KEY...",
		Short: "Print the values of many keys, one line of JSON per key",
		Long:  getManyHelp,
		RunE: t.inBucket(func(ctx context.Context, b *client.Bucket, args []string) error {
			return printMany(ctx, t.Out, linesOf(b, lasting), keyArgs(args[1:], t.In, format))
		}),
	}
	formatFlag(cmd.Flags(), &format)
	cmd.Flags().BoolVar(&lasting, "with-ttl", false, "add the remaining time to live of pairs that expire")
	return t.connects(cmd)
}

// getLines returns a line for each key; nil for a key without a value.
type getLines = func(ctx context.Context, keys []string) ([]any, error)

func linesOf(from transfer.Getter, withTTL bool) getLines {
	return func(ctx context.Context, keys []string) ([]any, error) {
		items, err := transfer.Items(ctx, from, keys)
		lines := make([]any, len(items))
		for i, item := range items {
			if item == nil {
				continue
			}
			line := pairLine{Line: records.Encode(keys[i], item)}
			if withTTL {
				line.TTL = item.TTL.Seconds()
			}
			lines[i] = line
		}
		return lines, err
	}
}

// printMany prints the values as they arrive.
func printMany(ctx context.Context, to *terminal.Output, get getLines, keys iter.Seq2[string, error]) error {
	out, flush := to.Buffered()
	for lines, err := range transfer.Values(ctx, get, keys) {
		if err != nil {
			return err
		}
		for _, line := range lines {
			if err := out.JSON(line); err != nil {
				return err
			}
		}
		if err := flush(); err != nil {
			return err
		}
	}
	return nil
}

// keyArgs yields the keys given as arguments or, for "-", those on standard input.
func keyArgs(args []string, in io.Reader, format records.Format) iter.Seq2[string, error] {
	if len(args) == 1 && args[0] == "-" {
		return records.Keys(in, records.Options{Format: format})
	}
	return transfer.Each(args)
}
