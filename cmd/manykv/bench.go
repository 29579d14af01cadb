package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

const benchHelp = `Benchmark a cluster. The operations set-many, get-many, set, get, mixed (nine get-many
calls per set-many) and delete-many run one after the other, each for --duration, on
uniformly random keys. --ops can also select half (as many get-many as set-many calls).
The key space is filled first and removed afterwards, even after Ctrl-C.

To measure a large data set repeatedly, fill it once with --keep. Then run with --no-fill
and the same --bucket, --keys and --value-size. With either flag, the keys that
delete-many has deleted are written again. Delete the bucket when you are done.

Latencies are per call. Every value is new random bytes. delete-many deletes each key
once; if time remains, it continues with missing keys.

The benchmark's writes remain in the nodes' logs until these are truncated (see
journal_bytes of 'manykv server'), even after the keys are removed. Use a disposable cluster.`

// benchOptions are the flags of bench.
type benchOptions struct {
	benchload.Load
	bucket string
	ops    []string
	keep   bool // leave the data set in the bucket
	noFill bool // use the data set of an earlier run, and leave it
}

func benchCommand(t *cli) *cobra.Command {
	var o benchOptions
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a cluster: keys/s, calls/s and latencies",
		Long:  benchHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.check(); err != nil {
				return err
			}
			return t.connect(cmd.Context(), func(c *client.Client) error { return benchIn(cmd.Context(), t, c, &o) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.bucket, "bucket", "manykv-bench", "bucket to use; created if it does not exist")
	f.StringSliceVar(&o.ops, "ops", benchload.Ops, "operations to measure, out of "+strings.Join(benchload.AllOps, ", "))
	f.IntVar(&o.Batch, "batch", 100, "keys per call, except for set and get")
	f.IntVar(&o.ValueSize, "value-size", 256, "size of a value in bytes")
	f.IntVar(&o.Keys, "keys", 100_000, "number of keys in the key space")
	f.IntVar(&o.Callers, "callers", 16, "number of calls in flight")
	f.DurationVar(&o.Duration, "duration", 5*time.Second, "how long to measure each operation")
	f.BoolVar(&o.keep, "keep", false, "keep the keys afterwards, for runs with --no-fill")
	f.BoolVar(&o.noFill, "no-fill", false, "use the keys that a run with --keep has left, and keep them")
	f.BoolVar(&t.AsJSON, "json", false, "print the results as JSON")
	return t.connects(cmd)
}

// left describes the keys that a run may leave behind.
func (o *benchOptions) left() string {
	return fmt.Sprintf("up to %s in bucket %q, from %q on", terminal.Count(o.Keys, "key", "keys"), o.bucket, benchload.Key(0))
}

func (o *benchOptions) check() error {
	if err := cmp.Or(o.Check(kv.Limits{}.WithDefaults()), benchload.CheckOps(o.ops)); err != nil {
		return exitcode.Usage(err)
	}
	return nil
}

// benchReport is the JSON output of a run.
type benchReport struct {
	Batch     int                `json:"batch"`
	ValueSize int                `json:"value_size"`
	KeySpace  int                `json:"key_space"`
	Callers   int                `json:"callers"`
	Results   []benchload.Result `json:"results"`
}

// benchIn runs the benchmark in a bucket. If it creates the bucket, removing the keys deletes the bucket.
func benchIn(ctx context.Context, t *cli, c *client.Client, o *benchOptions) error {
	var remove func(context.Context) error
	if !o.noFill {
		switch err := c.CreateBucket(ctx, o.bucket); {
		case err == nil:
			remove = func(ctx context.Context) error { return c.DeleteBucket(ctx, o.bucket) }
		case !errors.Is(err, kv.ErrExists):
			return fmt.Errorf("create bucket %q: %w", o.bucket, err)
		}
	}
	b, err := c.Bucket(ctx, o.bucket)
	if err != nil {
		return err
	}
	return bench(ctx, t, b, o, remove)
}

// bench fills the key space, measures, and calls finish.
func bench(ctx context.Context, t *cli, b benchload.Store, o *benchOptions, remove func(context.Context) error) (err error) {
	l := &o.Load
	l.Store, l.Timeout = b, t.conn.timeout
	l.Try = func(ctx context.Context, call func(context.Context) error) error {
		return transfer.Retry(ctx, t.conn.timeout, call)
	}
	defer func() { err = errors.Join(err, o.finish(ctx, t, remove)) }()
	if !o.noFill {
		start := time.Now()
		if err := sweep(t.Terminal, l, "fill", func(seen *benchload.Seen) error { return l.Fill(ctx, seen) }); err != nil {
			return fmt.Errorf("fill the key space: %w", err)
		}
		if o.keep {
			t.Err.Printf("filled bucket %q with %s at %.0f keys/s; --no-fill uses them again\n",
				o.bucket, terminal.Count(o.Keys, "key", "keys"), float64(o.Keys)/time.Since(start).Seconds())
		}
	}
	report := benchReport{Batch: o.Batch, ValueSize: o.ValueSize, KeySpace: o.Keys, Callers: o.Callers}
	failed := int64(0)
	for _, op := range benchload.AllOps {
		if !slices.Contains(o.ops, op) {
			continue
		}
		r := measure(ctx, t.Terminal, l, op)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		failed += r.Errors
		report.Results = append(report.Results, r)
	}
	err = printBench(t.Terminal, &report)
	if failed > 0 {
		err = errors.Join(err, errors.New(terminal.Count(failed, "call failed", "calls failed")))
	}
	return err
}

// finish completes a data set that is kept, and deletes any other: with remove, or key by key if
// remove is nil. It also runs after Ctrl-C; a second one ends the process.
func (o *benchOptions) finish(ctx context.Context, t *cli, remove func(context.Context) error) error {
	interrupted := ctx.Err() != nil
	ctx = context.WithoutCancel(ctx)
	if o.keep || o.noFill {
		if interrupted {
			t.Err.Printf("interrupted; keeping %s\n", o.left())
		}
		if err := sweep(t.Terminal, &o.Load, "restore", func(seen *benchload.Seen) error { return o.Restore(ctx, seen) }); err != nil {
			return fmt.Errorf("write the deleted keys again: %w; fill the data set again with --keep", err)
		}
		return nil
	}
	if interrupted {
		t.Err.Printf("interrupted; removing the benchmark's keys. Press Ctrl-C again to leave them: %s\n", o.left())
	}
	if remove == nil {
		remove = func(ctx context.Context) error {
			return sweep(t.Terminal, &o.Load, "clean up", func(seen *benchload.Seen) error { return o.Clean(ctx, seen) })
		}
	}
	if err := remove(ctx); err != nil {
		return fmt.Errorf("left behind: %s: %w", o.left(), err)
	}
	return nil
}

// measure runs one operation and shows its progress.
func measure(ctx context.Context, t *terminal.Terminal, l *benchload.Load, op string) benchload.Result {
	var seen benchload.Seen
	start := time.Now()
	defer t.Progress(func() string {
		return fmt.Sprintf("%s: %.0f keys/s, %s, %s", op, float64(seen.Keys.Load())/time.Since(start).Seconds(),
			terminal.Count(seen.Calls.Load(), "call", "calls"), terminal.Count(seen.Errors.Load(), "error", "errors"))
	})()
	return l.Measure(ctx, op, &seen)
}

// sweep calls do for the whole key space and shows its progress.
func sweep(t *terminal.Terminal, l *benchload.Load, what string, do func(*benchload.Seen) error) error {
	var seen benchload.Seen
	defer t.ProgressBar(func() (done, total int64, text string) {
		done = seen.Keys.Load()
		return done, int64(l.Keys), fmt.Sprintf("%s: %d of %s", what, done, terminal.Count(l.Keys, "key", "keys"))
	})()
	return do(&seen)
}

func printBench(t *terminal.Terminal, r *benchReport) error {
	if t.AsJSON {
		return t.Out.JSON(r)
	}
	if len(r.Results) == 0 {
		return nil
	}
	t.Out.Printf("%s, batches of %s, values of %s, %s\n\n", terminal.Count(r.Callers, "caller", "callers"),
		terminal.Count(r.Batch, "key", "keys"), terminal.Count(r.ValueSize, "byte", "bytes"), terminal.Count(r.KeySpace, "key", "keys"))
	rows := [][]string{{"operation", "keys/s", "calls/s", "p50 ms", "p99 ms", "p99.9 ms", "errors"}}
	for _, o := range r.Results {
		rows = append(rows, []string{o.Op, decimal(o.KeysPerSec, 0), decimal(o.CallsPerSec, 0),
			decimal(o.P50, 2), decimal(o.P99, 2), decimal(o.P999, 2), strconv.FormatInt(o.Errors, 10)})
	}
	t.Out.Table(true, rows)
	for _, o := range r.Results {
		if o.FirstError != "" {
			t.Err.Printf("%s: first error: %s\n", o.Op, o.FirstError)
		}
	}
	return nil
}

func decimal(v float64, places int) string { return strconv.FormatFloat(v, 'f', places, 64) }
