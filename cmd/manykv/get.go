package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/internal/records"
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
		Long: `Print the value of a key, byte for byte. On a terminal, a line break is added at the
end. A missing key is a failure, unless --default gives a value to print instead. Other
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
				return printValue(t.Out, item.Value)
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

// printValue prints a value unchanged. On a terminal a newline follows, so that the
// prompt starts on its own line.
func printValue(out *terminal.Output, value []byte) error {
	if out.Width > 0 && !bytes.HasSuffix(value, []byte("\n")) {
		value = append(bytes.Clone(value), '\n')
	}
	_, err := out.Write(value)
	return err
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
