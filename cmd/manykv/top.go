package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/bytesize"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const topHelp = `Show the busiest buckets, users and keys of the whole cluster, and the largest values.

Reads and writes are keys per second over the last 10 seconds, through all interfaces.
Bytes are those of the keys and their values. Light traffic is counted exactly, heavier
traffic is sampled, and keys with too few samples are omitted. For a bucket or a key, USER
causes most of its load; - is a client that has not authenticated. The largest values are
those read or written in the last minute or two. You see only the buckets that you may
read, and only what users do in those.

On a terminal the output refreshes every 2 seconds until Ctrl-C. With --json or in a pipe,
top prints one sample and exits. Names with spaces or invisible characters are quoted.
A key of more than 256 bytes is shortened, and ends in a hash.`

// topRows is the default of --rows. Four full tables then take 29 lines.
const topRows = 5

func topCommand(t *cli) *cobra.Command {
	var bucket string
	var rows int
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show the busiest buckets, users and keys",
		Long:  topHelp + exitsHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if rows < 1 || rows > kv.MaxTopRows {
				return exitcode.Usagef("--rows %d, want 1 to %d", rows, kv.MaxTopRows)
			}
			return t.connect(cmd.Context(), func(c *client.Client) error { return showTop(cmd.Context(), t.Terminal, c, bucket, rows) })
		},
	}
	cmd.Flags().StringVar(&bucket, "bucket", "", "show only the traffic of this `bucket`")
	cmd.Flags().IntVar(&rows, "rows", topRows, "show at most this many rows in each table")
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print one sample as JSON")
	return t.connects(cmd)
}

func showTop(ctx context.Context, t *terminal.Terminal, c *client.Client, bucket string, rows int) error {
	if bucket != "" { // otherwise a misspelt or forbidden bucket would look idle
		if _, err := c.Bucket(ctx, bucket); err != nil {
			return err
		}
	}
	top, err := c.Top(ctx, bucket, rows)
	switch {
	case err != nil:
		return err
	case t.AsJSON:
		return printTopJSON(t.Out, &top)
	case t.Out.Width == 0:
		printTop(t.Out, &top)
		return nil
	}
	const clearScreen, cursorHome, clearLine, clearBelow = "\x1b[2J", "\x1b[H", "\x1b[K", "\x1b[J"
	t.Out.Printf(clearScreen)
	for ctx.Err() == nil && t.Out.Failure() == nil {
		var text strings.Builder // one write, so that the screen does not flicker
		out := &terminal.Output{Writer: &text, Width: t.Out.Width}
		out.Printf("%s  ", time.Now().Format(time.TimeOnly))
		if err != nil {
			out.Printf("%v\n", err)
		} else {
			printTop(out, &top)
		}
		t.Out.Printf("%s", cursorHome+strings.ReplaceAll(text.String(), "\n", clearLine+"\n")+clearBelow)
		if wait.For(ctx, watchEvery) {
			top, err = c.Top(ctx, bucket, rows)
		}
	}
	return nil
}

// printTopJSON also escapes the control characters from U+007F on, which JSON allows and some terminals obey.
func printTopJSON(out *terminal.Output, top *kv.Top) error {
	var plain, escaped strings.Builder
	if err := (&terminal.Output{Writer: &plain}).JSON(top); err != nil {
		return err
	}
	for _, r := range plain.String() {
		if unicode.IsControl(r) && r != '\n' {
			fmt.Fprintf(&escaped, `\u%04x`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	_, err := out.Write([]byte(escaped.String()))
	return err
}

func printTop(out *terminal.Output, top *kv.Top) {
	if len(top.Buckets) == 0 {
		out.Printf("No reads or writes in the last %.0f s.\n", top.Seconds)
	} else {
		out.Printf("Per second, over the last %.0f s:\n", top.Seconds)
	}
	if len(top.Missing) > 0 {
		out.Printf("Without the clients of these nodes, which are unreachable: %s\n", strings.Join(top.Missing, ", "))
	}
	buckets := [][]string{{"BUCKET", "USER", "READS", "WRITES", "BYTES"}}
	for _, r := range top.Buckets {
		buckets = append(buckets, withRates(r, r.Bucket, r.User))
	}
	users := [][]string{{"USER", "READS", "WRITES", "BYTES"}}
	for _, r := range top.Users {
		users = append(users, withRates(r, r.User))
	}
	keys := [][]string{{"KEY", "BUCKET", "USER", "READS", "WRITES", "BYTES"}}
	for _, r := range top.Keys {
		keys = append(keys, withRates(r, r.Key, r.Bucket, r.User))
		if r.Key == "" {
			keys[len(keys)-1][0] = `""`
		}
	}
	values := [][]string{{"LARGEST VALUE", "BUCKET", "USER", "SIZE"}}
	for _, v := range top.Values {
		values = append(values, []string{cmp.Or(terminal.PlainName(v.Key), `""`), terminal.PlainName(v.Bucket), cmp.Or(terminal.PlainName(v.User), "-"), bytesize.Rough(v.Bytes)})
	}
	for _, table := range [][][]string{buckets, users, keys, values} {
		if len(table) > 1 {
			out.Printf("\n")
			out.Table(false, table)
		}
	}
}

// withRates returns the cells of a row: its names, followed by its rates.
func withRates(r kv.Traffic, names ...string) (cells []string) {
	for _, name := range names {
		cells = append(cells, cmp.Or(terminal.PlainName(name), "-"))
	}
	for _, rate := range []float64{r.Reads, r.Writes} {
		decimals := 0
		if rate > 0 && rate < 10 {
			decimals = 1
		}
		cells = append(cells, strconv.FormatFloat(rate, 'f', decimals, 64))
	}
	return append(cells, bytesize.Rough(int64(r.Bytes)))
}
