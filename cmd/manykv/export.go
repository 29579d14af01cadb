package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
)

const exportHelp = `Export all key-value pairs of a bucket to a file or a directory. Without FILE, or with
"-", they are written to standard output. Pairs are ordered by the hash of their keys,
which differs between buckets. 'manykv import' reads an exported file without loss. Only you
can read the files and directories that the command creates.

The end of FILE's name selects the format: .csv, .tsv, .parquet, or otherwise ndjson.
--format overrides it. An additional .gz or .zst compresses the file. In ndjson, each pair
is one line:

  {"key":"k","value":"text"}            the value is valid UTF-8
  {"key":"k","value_base64":"AP8="}     the value is not valid UTF-8
  {"key":"k","type":"hash","fields":{"name":"Ada"}}

A hash with binary data has "fields_base64" instead, with all names and values in base64.

Pairs that expire also have their expiry time, in UTC, by the clock of this machine:

  {"key":"k","value":"text","expires":"2026-12-31T23:59:59.125Z"}

Tables have the columns key, value, expires and manykv_encoding. The last one is empty
unless the row has a hash, binary data in base64, or a cell that is written as a JSON string.
That keeps text such as =1+1 in CSV from becoming a formula in a spreadsheet.

The export of a bucket with one slot, such as a Redis database, is a snapshot. It fails if the
shard's leader stops, or if the output accepts nothing for two minutes. The command says so if
the result is no snapshot: after resuming, or for a range of more than 256 MiB.

The export of a spread bucket is not a snapshot: a key written or deleted while it runs may
appear with its old or new value, or not at all. Every other key appears exactly once. If the
bucket is replaced meanwhile, the export fails and must start over.

The export is written to FILE.part, which is renamed to FILE when it is complete and
synced to disk. An existing FILE is never overwritten. If an export to uncompressed ndjson
fails, is interrupted or is killed, FILE.part remains, and --resume continues it:

  manykv export files files.ndjson --resume

The command first reads FILE.part, which must contain pairs of this bucket, in order. A
file from another bucket or cluster is rejected, even after a restore or a recovery. An
incomplete end is truncated and written again. If FILE.part has fewer than 100 pairs, or
without --resume, the export starts over.

With --prefix, the nodes scan all keys and send only the matching pairs. To resume such an
export, use the same prefix: FILE.part.origin records it, and any other is rejected.

In an ordered bucket, --from and --to export a range in byte order: from the first key up
to, but not including, the second. The nodes scan only these keys. Such an export cannot
be resumed. With --prefix alone, they use the index in shards with at most 4,000 matches.

If FILE is an existing directory or ends with '/', each value becomes a file whose path
is the key. Nothing is written outside the directory, and existing files are never
overwritten with different content. Hashes, pairs that expire, and keys that cannot be file
names ('../x', '/x', 'a' next to 'a/b') are reported and skipped, and the exit code is 1.
--no-expiry writes pairs that expire, without their expiry times. To continue an
incomplete export, run the same command again.

If an export to standard output fails after several attempts, it prints a cursor. Use
--cursor to continue from there, and keep the output printed so far. Parquet must start over.` + exitsHelp

// exportOptions are the flags of export.
type exportOptions struct {
	cursor uint64 // for standard output
	resume bool   // for a file
	format string
	output transfer.Output
	selection
}

// check returns an error for flags that do not apply to a file, or to standard output.
func (o *exportOptions) check(cmd *cobra.Command, json, file bool) error {
	if err := o.selection.check(cmd, "cursor", "resume"); err != nil {
		return err
	}
	switch {
	case json && !file:
		return exitcode.Usagef("--json needs a FILE: without it, the pairs go to standard output")
	case o.resume && !file:
		return exitcode.Usagef("--resume needs a FILE: to continue on standard output, use --cursor")
	case cmd.Flags().Changed("cursor") && file:
		return exitcode.Usagef("--cursor is for standard output: to continue a FILE, use --resume")
	default:
		return nil
	}
}

// chooseOutput sets the output for a file, or for standard output if name is "".
func (o *exportOptions) chooseOutput(t *cli, name string) (err error) {
	if name != "" && isDir(name) {
		if o.format != "" {
			return exitcode.Usagef("--format is for a file of pairs, %s is a directory", name)
		}
		return nil
	}
	if o.output.NoExpiry {
		return exitcode.Usagef("--no-expiry is for a directory: a file of pairs keeps the expiry times")
	}
	o.output, err = transfer.OutputFor(name, o.format)
	switch {
	case err != nil:
		return exitcode.Usage(err)
	case o.resume && !o.output.Resumable():
		return exitcode.Usagef("--resume is for uncompressed NDJSON: other exports start over")
	case o.cursor != 0 && !o.output.Streams():
		return exitcode.Usagef("--cursor cannot continue Parquet or compressed output")
	case name == "" && o.output.IsParquet() && t.Out.Width > 0:
		return exitcode.Usagef("Parquet is binary: give a FILE, or redirect standard output")
	}
	return nil
}

func exportCommand(t *cli) *cobra.Command {
	var o exportOptions
	cmd := &cobra.Command{
		Use:   "export BUCKET [FILE]",
		Short: "Export a bucket to a file, a directory or standard output",
		Long:  exportHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			standard := len(args) < 2 || args[1] == "-" || args[1] == "/dev/stdout"
			file := !standard && !isStream(args[1])
			if err := o.check(cmd, t.AsJSON, file); err != nil {
				return err
			}
			name := ""
			if !standard {
				name = args[1]
			}
			if err := o.chooseOutput(t, name); err != nil {
				return err
			}
			return t.selecting(cmd.Context(), args[0], &o.selection, func(bucket *client.Bucket) error {
				b := &source{Bucket: bucket, byKey: o.ranged, left: o.Range}
				cfg := t.transferConfig()
				cfg.Prefix, cfg.Output = o.Prefix, o.output
				switch {
				case standard:
					return exportOut(cmd.Context(), t.Terminal, cfg, b, t.Out, o.cursor)
				case !file:
					w, err := os.OpenFile(args[1], os.O_WRONLY, 0)
					if err != nil {
						return err
					}
					return errors.Join(exportOut(cmd.Context(), t.Terminal, cfg, b, w, o.cursor), w.Close())
				case isDir(args[1]):
					return exportDir(cmd.Context(), t.Terminal, cfg, b, args[1])
				default:
					return exportFile(cmd.Context(), t.Terminal, cfg, b, args[1], o.resume)
				}
			})
		},
	}
	cmd.Flags().Uint64Var(&o.cursor, "cursor", 0, "start at this cursor, printed by an earlier export to standard output")
	o.addFlags(cmd)
	cmd.Flags().StringVar(&o.format, "format", "", "`format` to write: "+transfer.OutputFormats+" (default: by the name of FILE, otherwise ndjson)")
	cmd.Flags().BoolVar(&o.output.NoExpiry, "no-expiry", false, "also write pairs that expire to a directory, which loses their expiry times")
	cmd.Flags().BoolVar(&o.resume, "resume", false, "continue an incomplete export from its FILE.part")
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print the summary as JSON")
	return t.connects(cmd)
}

// isStream reports whether name is an existing pipe or device, such as a shell's >(gzip),
// which cannot be replaced by a file.
func isStream(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) != 0
}

// exportOut writes the pairs to standard output, or another stream.
func exportOut(ctx context.Context, t *terminal.Terminal, cfg transfer.Config, b *source, w io.Writer, cursor uint64) error {
	if t.Out.Width > 0 {
		cfg.Watch = nil
	}
	sum, next, err := cfg.Export(ctx, b, w, cursor)
	if err != nil && (b.byKey || !cfg.Output.Streams()) { // no cursor can continue it
		return err
	}
	if err != nil {
		return exitcode.Hint(err, fmt.Sprintf("continue with --cursor %d; some pairs may be printed twice", next))
	}
	t.Err.Printf("exported %s\n", sum)
	return nil
}

// exportFile writes the pairs to a file, or resumes writing it.
func exportFile(ctx context.Context, t *terminal.Terminal, cfg transfer.Config, b *source, name string, resume bool) error {
	sum, err := cfg.ExportFile(ctx, b, b.Cursor, name, resume)
	if err != nil && b.byKey {
		return hintStopped(err, "run the same command again: it starts over")
	}
	if err != nil {
		return hintStopped(err, name+".part has the pairs exported so far; use --resume to continue")
	}
	return t.Result(sum, "exported %s, to the file %s\n", sum, name)
}

// exportDir writes a file for each key.
func exportDir(ctx context.Context, t *terminal.Terminal, cfg transfer.Config, b *source, dir string) error {
	sum, err := cfg.ExportDir(ctx, b, dir)
	if err != nil {
		return hintStopped(err, "run the same command again to continue: complete files are kept")
	}
	t.Err.Printf("%s", sum.Remarks())
	err = t.Result(sum, "exported %s, to the directory %s\n", sum, dir)
	return errors.Join(sum.Failure(), err)
}
