package main

import (
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/kv"
)

// maxParallel bounds --parallel: a comparison holds an answer for each batch in memory.
const maxParallel = 64

const importHelp = `Import a directory, a file of key-value pairs or, if SOURCE is "-", pairs from standard
input. With --from, import the strings and hashes of a Redis server.

Directory: each file becomes a pair. The key is the file's path relative to SOURCE, with
'/' as separator, and the value is its content. Links to files inside SOURCE are followed.
--follow follows all links. For a mounted Kubernetes ConfigMap or Secret, the keys are the
names of its entries. Other links, devices and pipes are skipped. So are files that cannot
be read, have a name that is not valid UTF-8, or exceed the cluster's limits:
by default %[1]d bytes, and %[2]d for the name.

Directory of Parquet files: with --key-column, --value-column or --format parquet, it is one
table, as Spark, Hive and DuckDB write it. Directories like year=2026 add columns. Names that
begin with '_' or '.' are ignored.

File of pairs: the format is detected, or given by --format. Supported formats are
%[4]s.
Text may be compressed with gzip or zstd. Parquet cannot be read from a pipe. In ndjson,
each pair is one line of up to %[3]d MiB:

  {"key":"k","value":"text"}
  {"key":"k","value_base64":"AP8="}
  {"key":"k","fields":{"name":"Ada"}}     a hash

--key-column selects the column of a table, or the field of JSON objects, that holds the
keys, and --value-column the one that holds the values. With --key-column alone, each
value is a JSON object of all other columns. A warning names the columns that are left out.

Some programs expand ${NAME} in .env and .properties files, others do not. If a file has
such references, say with --references whether to expand them.

Redis: --from redis://[[user]:password@]host[:port][/database], or rediss:// for TLS. Keys
keep their remaining time to live. Redis can stay in use, but a key written during the import
may be copied with its old or new value: repeat the import with --replace once nothing writes
to Redis any more. Without --replace or --existing, BUCKET must be empty, because it would
keep keys that Redis has deleted. Other types, hashes whose fields expire (HEXPIRE), and values
that are too large are skipped. To hide the password from other users of this machine, put it
into the environment variable REDISCLI_AUTH. --resume cannot continue after a restart of Redis.
Any node of a Redis Cluster stands for all its primaries. The import fails if a slot has no
primary, or moves meanwhile. A new bucket for a Redis server or dump gets one slot; to avoid
that, first run 'manykv bucket create BUCKET --spread'.

The import stops at the first invalid or oversized pair, and at the first sign of missing or
misread input, such as a short row, a repeated key in a table, or a row of totals. All
pairs before it are stored. If files or Redis keys are skipped, the import stores the others,
lists what it has skipped, and fails. An empty source is an error too. Each error names the
flag that accepts its cause, such as --accept, --quotes or --allow-empty.

Pairs may have an expiry: "expires":"2026-12-31T23:59:59Z", or "ttl":90 in seconds from now.
A pair that has already expired deletes its key. --ttl applies to all pairs, and
overrides the expiry in the file; --no-expiry ignores it. With --key-column alone, such a
column is a part of the value and sets no expiry.

Pairs are sent in batches of at most 1,000 keys and 4 MiB. As many batches are in flight as
the nodes can take, up to 32 MiB; --parallel sets a limit. A batch waits for earlier ones
that have one of its keys, so the last value of a key wins. Failed batches are retried
several times, but no pair is applied twice. If an outcome stays unknown, the import
fails. The cluster may have lower limits (see max_value_bytes of 'manykv server'). If a
batch fails for good, all before it are imported, and some after it may be; for a file of
pairs, the error lists their lines. With --parallel 1, nothing after it is sent.

If the cluster's disks are full, which may last only for a compaction, the import says so and
waits for up to --space-wait. At a bucket's quota, it fails within seconds.

--resume records the progress in STATE-FILE as batches complete. If the import fails or is
killed, run the same command again to continue. That writes the unfinished batches again,
even if other clients have changed their keys. It removes STATE-FILE when the import is
complete. In a file of pairs, you may change the part not yet imported, for example to fix
an invalid line. The command refuses to continue if the imported part has changed, or if
the bucket was deleted and created again. The same holds for a directory of Parquet files.
In other directories, only the last imported file is checked; use --verify to find others
that changed. A restored or recovered bucket is refused, too. If the nodes have returned to
snapshots without 'manykv recover', remove STATE-FILE: the command cannot detect that.

--verify reads everything back through another node and compares SHA-256 checksums. It
fails if there is nothing to compare.

--replace imports into a new bucket with BUCKET's options, called BUCKET.load-TIME-RANDOM,
which takes BUCKET's name once it is complete and, with --verify, compared. Readers see the
old contents or the new. The disks need room for both. BUCKET stays unchanged if the import
fails, or has less than 90%% of BUCKET's pairs; --min-pairs sets another minimum. A table, .env
or .properties file without a final line break may have been cut short, so it must not shrink
BUCKET at all. --resume continues an interrupted load, but the pairs already sent, or a
directory of plain files, must not have changed.

The old contents are deleted unless you use --keep-as; see 'manykv bucket replace --help'.

` + replacedWritesHelp + exitsHelp

// importOptions are the flags of import.
type importOptions struct {
	verify, verifyOnly, follow bool
	verifyAddr, resume, from   string
	input                      pairsFlags
	parallel                   int
	lasts                      ttl
	hashTags, existing         bool

	replaceFlags
}

func importCommand(t *cli) *cobra.Command {
	var o importOptions
	limits := kv.Limits{}.WithDefaults()
	cmd := &cobra.Command{
		Use:   "import BUCKET [SOURCE]",
		Short: "Import the files in a directory, the pairs in a file, or a Redis database",
		Long:  fmt.Sprintf(importHelp, limits.ValueBytes, limits.KeyBytes, records.MaxRecord>>20, strings.Join(formatNames(), ", ")),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.checkTarget(t.create); err != nil {
				return err
			}
			t.created.HashTags = o.hashTags
			switch given := len(args) > 1; {
			case given && o.from != "":
				return exitcode.Usagef("want either SOURCE or --from")
			case !given && o.from == "":
				return exitcode.Usagef("SOURCE is missing; to import from Redis, use --from")
			case cmd.Flags().Changed("parallel") && (o.parallel < 1 || o.parallel > maxParallel):
				return exitcode.Usagef("--parallel %d, want 1 to %d", o.parallel, maxParallel)
			case o.from != "":
				return importRedis(cmd, t, args[0], &o)
			}
			if err := o.check(args[1]); err != nil {
				return err
			}
			kind, err := sourceKind(args[1])
			switch {
			case err != nil:
				return fmt.Errorf("source: %w", err)
			case kind == fs.ModeDir && o.input.given():
				return importFile(cmd.Context(), t, args[0], args[1], &o)
			case kind == fs.ModeDir:
				return importDir(cmd.Context(), t, args[0], args[1], &o)
			case o.follow:
				return exitcode.Usagef("--follow is for a directory, %s is a file", args[1])
			case kind != 0 && (o.verify || o.verifyOnly):
				return exitcode.Usagef("--verify reads SOURCE again, which a pipe cannot do: import a file")
			}
			return importFile(cmd.Context(), t, args[0], args[1], &o)
		},
	}
	f := cmd.Flags()
	t.creates(cmd)
	t.waitsForSpace(cmd)
	f.BoolVar(&o.hashTags, "hash-tags", false, "with --create or --replace, give the new bucket hash tags; see 'manykv bucket create --help'")
	o.add(cmd)
	f.Lookup("allow-empty").Usage = "accept a source without pairs"
	addMinPairs(cmd, &o.MinPairs)
	f.BoolVar(&o.existing, "existing", false, "with --from, add to a bucket that has pairs, and keep those that Redis lacks")
	f.StringVar(&o.from, "from", "", "`URL` of a Redis server, such as redis://host:6379/0, instead of SOURCE")
	f.BoolVar(&o.verify, "verify", false, "read everything back after the import and compare it")
	f.BoolVar(&o.verifyOnly, "verify-only", false, "do not import; only read everything back and compare")
	f.StringVar(&o.verifyAddr, "verify-addr", "", "`host:port` of the node to verify through (default: a node other than the one that the import used)")
	f.BoolVar(&o.follow, "follow", false, "also follow links to directories and to files outside the directory")
	o.input.add(t, f)
	f.IntVar(&o.parallel, "parallel", 0, "keep at most this `number` of batches in flight (default: as many as the nodes can take, up to 32)")
	o.lasts.add(f, "all pairs")
	f.StringVar(&o.resume, "resume", "", "`STATE-FILE` that records the progress, to resume from after a failure")
	f.BoolVar(&t.AsJSON, "json", false, "print the summary as JSON")
	return t.connects(cmd)
}

// checkTarget checks the flags that say what becomes of the bucket.
func (o *importOptions) checkTarget(create bool) error {
	switch {
	case o.MinPairs != "" && !o.replace:
		return exitcode.Usagef("--min-pairs needs --replace")
	case o.hashTags && !create && !o.replace:
		return exitcode.Usagef("--hash-tags needs --create or --replace, because only a new bucket can get hash tags")
	case o.KeepAs != "" && !o.replace:
		return exitcode.Usagef("--keep-as needs --replace")
	case o.existing && o.from == "":
		return exitcode.Usagef("--existing needs --from; a SOURCE always adds to the bucket's pairs, unless you use --replace")
	case o.existing && o.replace:
		return exitcode.Usagef("use either --replace, which discards the bucket's pairs, or --existing, which adds to them")
	}
	return nil
}

func (o *importOptions) check(source string) error {
	switch {
	case o.lasts != 0 && o.verifyOnly:
		return exitcode.Usagef("--ttl cannot be used with --verify-only, which imports nothing")
	case o.replace && o.verifyOnly:
		return exitcode.Usagef("--replace cannot be used with --verify-only, which imports nothing")
	case o.resume != "" && o.verifyOnly:
		return exitcode.Usagef("--resume cannot be used with --verify-only, which imports nothing")
	case o.verifyAddr != "" && !o.verify && !o.verifyOnly:
		return exitcode.Usagef("--verify-addr needs --verify or --verify-only")
	}
	if err := (transfer.StateFile{Name: o.resume}).Check(source); err != nil {
		return exitcode.Usagef("--resume %w", err)
	}
	o.input.IgnoreExpiry = o.lasts != 0
	if err := o.input.check(); err != nil {
		return err
	}
	if o.verifyAddr == "" {
		return nil
	}
	var err error
	if o.verifyAddr, err = address.Node(o.verifyAddr); err != nil {
		return exitcode.Usagef("--verify-addr %w", err)
	}
	return nil
}

// sourceKind returns 0 for a file, fs.ModeDir for a directory and fs.ModeNamedPipe for
// anything that can be read only once.
func sourceKind(name string) (fs.FileMode, error) {
	if name == "-" {
		return fs.ModeNamedPipe, nil
	}
	info, err := os.Stat(name)
	if err != nil {
		return 0, err
	}
	switch kind := info.Mode().Type(); kind {
	case 0, fs.ModeDir, fs.ModeNamedPipe:
		return kind, nil
	default:
		return 0, fmt.Errorf("%s is neither a directory nor a file", name)
	}
}
