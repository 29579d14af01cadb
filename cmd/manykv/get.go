package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

// errNotFound is returned for a missing key.
var errNotFound = errors.New("not found")

func getCommand(t *cli) *cobra.Command {
	var versioned, lasting bool
	var missing string
	cmd := &cobra.Command{
		Use:   "get BUCKET KEY",
		Short: "Print the value of a key",
		Long: `Print the value of a key, byte for byte. A terminal gets text with a line break at the
end, and only the beginning of binary data, escaped. Files and pipes get the exact bytes.

A missing key is a failure, unless --default gives a value to print instead. Other
failures still exit with 1, so a script can tell them from a missing key.

--with-version, or -o json, prints one line of JSON that includes the version of the
value, as required by 'manykv cas':

  {"key":"k","value":"text","version":17}
  {"key":"k","value_base64":"AP8=","version":17}

--with-ttl does the same and, if the key expires, adds the remaining seconds:

  {"key":"k","value":"text","version":17,"ttl":1799.871}

A hash is printed as a RESP array, with a hint on standard error. In JSON, it has "type"
and "fields" instead of "value".

With --default, a missing key has version 0.` + exitsHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			return t.bucket(cmd.Context(), args[0], func(b *client.Bucket) error {
				item, err := getItem(cmd.Context(), b, args[1])
				if err != nil {
					return err
				}
				if item == nil {
					if !cmd.Flags().Changed("default") {
						return fmt.Errorf("key %q of bucket %q: %w", args[1], args[0], errNotFound)
					}
					item = &kv.Item{Value: []byte(missing)}
				}
				if !lasting {
					item.TTL = 0
				}
				if versioned || lasting || t.AsJSON {
					return t.Out.JSON(pairLine{records.Encode(args[1], item), &item.Version, item.TTL.Seconds()})
				}
				if item.Type == kv.TypeHash {
					t.Err.Printf("hint: the value is a hash, printed as a RESP array; -o json prints its fields\n")
				}
				return printValue(t.Terminal, item.Value)
			})
		},
	}
	cmd.Flags().BoolVar(&versioned, "with-version", false, "print the value and its version as JSON")
	cmd.Flags().BoolVar(&lasting, "with-ttl", false, "print the value, its version and its remaining time to live as JSON")
	cmd.Flags().StringVar(&missing, "default", "", "`value` to print for a missing key; the exit code is then 0")
	return t.connects(cmd)
}

// pairLine is a pair as JSON, with the details that the user requested.
type pairLine struct {
	records.Line
	Version *uint64 `json:"version,omitempty"`
	TTL     float64 `json:"ttl,omitempty"` // remaining seconds
}

// previewBytes is how much of a binary value a terminal shows: enough to recognize its format.
const previewBytes = 64

// printValue prints a value unchanged, except on a terminal. There, text ends with a newline, so that the prompt starts
// on its own line, and binary data is escaped and shortened, because the terminal would obey its control codes.
func printValue(t *terminal.Terminal, value []byte) error {
	switch {
	case t.Out.Width == 0:
	case !isText(value):
		more := ""
		if len(value) > previewBytes {
			more = "..."
		}
		_, err := fmt.Fprintf(t.Out, "%+q%s\n", value[:min(len(value), previewBytes)], more)
		t.Err.Printf("hint: the value is binary (%s), so it is shown escaped; for the exact bytes, redirect the output to a file or a pipe\n",
			terminal.Count(len(value), "byte", "bytes"))
		return err
	case !bytes.HasSuffix(value, []byte("\n")):
		value = append(bytes.Clone(value), '\n')
	}
	_, err := t.Out.Write(value)
	return err
}

// isText reports whether a value is UTF-8 without control characters other than tabs and line breaks. A CR alone is
// not a line break: it would let the rest of the line hide its beginning.
func isText(value []byte) bool {
	return utf8.Valid(value) && bytes.Count(value, []byte("\r")) == bytes.Count(value, []byte("\r\n")) &&
		!bytes.ContainsFunc(value, func(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r' })
}

// getItem returns the value of a key with its details; nil if the key does not exist.
func getItem(ctx context.Context, b *client.Bucket, key string) (*kv.Item, error) {
	items, err := b.Items(ctx, []string{key})
	if err == nil {
		return items[0], nil
	}
	if !errors.Is(err, kv.ErrInvalid) { // otherwise the nodes may support neither expiry nor hashes
		return nil, err
	}
	value, version, found, err := b.GetVersion(ctx, key)
	if err != nil || !found {
		return nil, err
	}
	return &kv.Item{Value: value, Version: version}, nil
}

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
other, and the values are printed as each call returns. If the bucket is replaced between
two calls, the command fails rather than mix the contents.` + exitsHelp

func getManyCommand(t *cli) *cobra.Command {
	var format records.Format
	var lasting bool
	cmd := &cobra.Command{
		Use:   "get-many BUCKET KEY...",
		Short: "Print the values of many keys, one line of JSON per key",
		Long:  getManyHelp,
		RunE: t.inBucket(func(ctx context.Context, b *client.Bucket, args []string) error {
			return printMany(ctx, t.Out, pinnedLinesOf(b, lasting), keyArgs(args[1:], t.In, format))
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
		items, err := from.Items(ctx, keys)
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

// pinnedLinesOf is linesOf for a bucket that may be replaced. The first batch follows the name, and the others
// fail rather than read other contents.
func pinnedLinesOf(b *client.Bucket, withTTL bool) getLines {
	return func(ctx context.Context, keys []string) ([]any, error) {
		lines, err := linesOf(b, withTTL)(ctx, keys)
		if err == nil {
			b = b.Pinned()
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

const existsHelp = `Check whether a key exists. Print true or false.` + exitsHelp + ` The answer false also exits with 1. To tell it from a
failure, compare the output:

  case $(manykv exists b k) in true) echo yes;; false) echo no;; *) echo failed;; esac`

func existsCommand(t *cli) *cobra.Command {
	return t.connects(&cobra.Command{
		Use:   "exists BUCKET KEY",
		Short: "Check whether a key exists: print true and exit with 0, or print false and exit with 1",
		Long:  existsHelp,
		RunE: t.inBucket(func(ctx context.Context, b *client.Bucket, args []string) error {
			there, err := b.Exists(ctx, args[1])
			if err != nil {
				return err
			}
			t.Out.Printf("%t\n", there)
			if !there {
				return exitcode.Exit{Code: exitcode.Failed}
			}
			return nil
		}),
	})
}
