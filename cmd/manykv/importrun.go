package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/coordinator/loadname"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func importDir(ctx context.Context, t *cli, bucket, dir string, o *importOptions) error {
	r := importRun{cli: t, options: o, bucket: bucket, field: "import"}
	r.load = func(cfg transfer.Config, to *client.Bucket, state transfer.StateFile) (transfer.Figures, error) {
		return cfg.ImportDir(ctx, dir, o.lasts.of(to), state)
	}
	r.compare = func(cfg transfer.Config, from *client.Bucket) (transfer.Figures, error) {
		return cfg.VerifyDir(ctx, dir, from)
	}
	err := r.run(ctx)
	if links, ok := errors.AsType[transfer.OnlyLinks](err); ok {
		err = fmt.Errorf("no files in %s, %w", dir, links)
		if !o.follow {
			err = exitcode.Hint(err, "use --follow to follow all links")
		}
	}
	return err
}

func importFile(ctx context.Context, t *cli, bucket, name string, o *importOptions) error {
	in, err := o.config(t, nil).OpenPairs(name)
	if errors.Is(err, transfer.ErrNoTable) {
		return exitcode.Usagef("%s are for a file of pairs, %s is a directory, and not a Parquet table", pairsFlagNames, name)
	}
	if err != nil {
		return err
	}
	defer in.Close()
	r := importRun{cli: t, options: o, bucket: bucket, field: "lines"}
	r.checkInput = func() error {
		err := in.CheckFirst(t.limits)
		t.created.Redis = in.IsRedisDump()
		return err
	}
	r.load = func(cfg transfer.Config, to *client.Bucket, state transfer.StateFile) (transfer.Figures, error) {
		sum, err := cfg.ImportFile(ctx, in, o.lasts.forAll(to), state)
		if err == nil && !o.input.Accepts(records.Truncated) {
			r.unterminated = sum.Unterminated
		}
		return sum, err
	}
	r.compare = func(cfg transfer.Config, from *client.Bucket) (transfer.Figures, error) {
		return cfg.VerifyFile(ctx, name, from)
	}
	return r.run(ctx)
}

// importRun is an import from any kind of source.
type importRun struct {
	cli     *cli
	options *importOptions
	bucket  string

	checkInput func() error // runs before a missing bucket is created; may be nil
	load       func(transfer.Config, *client.Bucket, transfer.StateFile) (transfer.Figures, error)
	compare    func(transfer.Config, *client.Bucket) (transfer.Figures, error)

	summary map[string]any // the output of --json
	field   string         // the name of the import's figures in summary

	results      []string // the lines of output so far; a load holds them back until it is published
	unterminated string   // see loads.Load
}

// run imports, compares, or both.
func (r *importRun) run(ctx context.Context) error {
	t, o := r.cli, r.options
	r.summary = make(map[string]any)
	if o.replace {
		t.printsCommands()
		return t.connect(ctx, func(c *client.Client) error { return r.replace(ctx, c) })
	}
	t.create = t.create && !o.verifyOnly
	return t.target(ctx, r.bucket, r.checkInput, func(b *client.Bucket) error {
		if err := o.checkHashTags(b); err != nil {
			return err
		}
		if !o.verifyOnly {
			if err := warnSpread(ctx, t, b); err != nil {
				return err
			}
		}
		if o.from != "" && !o.existing && !o.state(b).Exists() {
			if err := checkEmpty(ctx, b); err != nil {
				return err
			}
		}
		incomplete, err := r.fill(ctx, b, o.state(b))
		if err != nil {
			return o.resumable(err)
		}
		return errors.Join(incomplete, r.printJSON())
	})
}

// checkEmpty refuses to import from Redis into a bucket that has pairs. Programs would find keys that Redis has deleted
// since an earlier import, such as revoked sessions.
func checkEmpty(ctx context.Context, b *client.Bucket) error {
	for page, err := range transfer.Pages(ctx, b.Reading(kv.Linearizable), "", 0) {
		if err != nil {
			return err
		}
		if len(page.Keys) > 0 {
			return exitcode.Hint(fmt.Errorf("bucket %q has pairs, and would keep those that Redis has deleted", b.Name()),
				"use --replace to get exactly the keys of Redis, or --existing to add them to the bucket's pairs")
		}
	}
	return nil
}

// fill imports into a bucket and compares it, as the flags ask. incomplete says that pairs were skipped or
// differ, and err that a step has stopped early.
func (r *importRun) fill(ctx context.Context, b *client.Bucket, state transfer.StateFile) (incomplete, err error) {
	t, o := r.cli, r.options
	if !o.verifyOnly {
		c := t.client.Load()
		stop := noteHeldBack(ctx, t.Terminal, c, b.Name())
		sum, err := r.load(o.config(t, c), b, state)
		stop()
		if err != nil {
			return nil, err
		}
		r.summary[r.field] = sum
		incomplete = o.unaccepted(sum.Failure())
		if incomplete == nil {
			r.report(sum, "imported")
		} else {
			r.report(sum, "stored only")
		}
	}
	if o.verify || o.verifyOnly {
		sum, through, err := o.compare(ctx, t, b.Name(), r.compare)
		if err != nil {
			return nil, err
		}
		r.summary["verify"] = sum
		r.report(sum, "compared through "+through+":")
		differs := o.unaccepted(sum.Failure())
		if o.replace && errors.Is(differs, transfer.ErrNothingToCompare) {
			differs = nil // --allow-empty decides
		}
		incomplete = cmp.Or(differs, incomplete)
	}
	return incomplete, nil
}

// unaccepted returns the failure of a step with the flag that accepts it, or nil if that flag is given.
func (o *importOptions) unaccepted(failure error) error {
	_, skipped := errors.AsType[transfer.Incomplete](failure)
	empty := errors.Is(failure, transfer.ErrNoInput)
	switch {
	case skipped && o.input.Accepts(records.Skipped), empty && o.AllowEmpty:
		return nil
	case skipped:
		return exitcode.Hint(failure, "to do without what is listed above, use --accept "+string(records.Skipped))
	case empty:
		return exitcode.Hint(failure, "check the source; if it is complete, use --allow-empty")
	}
	return failure
}

// report prints the remarks of a step and, unless a load may still be refused, its result.
func (r *importRun) report(sum transfer.Figures, did string) {
	r.cli.Err.Printf("%s", sum.Remarks())
	r.results = append(r.results, fmt.Sprintf("%s %s\n", did, sum))
	if !r.options.replace {
		r.printResults()
	}
}

func (r *importRun) printResults() {
	if !r.cli.AsJSON {
		r.cli.Out.Printf("%s", strings.Join(r.results, ""))
	}
	r.results = nil
}

// printJSON prints the summary if --json asks for it.
func (r *importRun) printJSON() error {
	switch {
	case !r.cli.AsJSON:
		return nil
	case r.options.from != "" && !r.options.replace: // such an import has only one step
		return r.cli.Out.JSON(r.summary[r.field])
	}
	return r.cli.Out.JSON(r.summary)
}

// config returns the transfer options of an import.
func (o *importOptions) config(t *cli, c *client.Client) transfer.Config {
	cfg := t.transferConfig()
	cfg.Resend = c
	cfg.Parallel = o.parallel
	cfg.Follow = o.follow
	cfg.Input = o.input.Options
	cfg.Stdin = t.In
	return cfg
}

// checkHashTags returns an error if --hash-tags asks for what an existing bucket lacks.
func (o *importOptions) checkHashTags(b *client.Bucket) error {
	if _, id := b.ID(); o.hashTags && id&sharding.HashTags == 0 {
		return errNoHashTags(b.Name())
	}
	return nil
}

func (o *importOptions) state(b *client.Bucket) transfer.StateFile {
	return transfer.StateFile{Name: o.resume, Bucket: b.Name(), BucketID: transfer.BucketID(b)}
}

// resumable adds a hint on how to resume to the error of an interrupted import.
func (o *importOptions) resumable(err error) error {
	if o.resume == "" {
		return hintStopped(err, "the pairs before that are stored; with --resume STATE-FILE, an import can continue where it stopped")
	}
	return hintStopped(err, "run the same command again to continue")
}

// compare compares the source with the bucket as read through one node, and returns the address of that node.
func (o *importOptions) compare(ctx context.Context, t *cli, bucket string, compare func(transfer.Config, *client.Bucket) (transfer.Figures, error)) (_ transfer.Figures, through string, err error) {
	cfg, err := t.conn.load(t.lookupEnv)
	if err != nil {
		return nil, "", err
	}
	through = o.verifyAddr
	if through == "" {
		if through, err = anotherNode(ctx, t, cfg.Config); err != nil {
			return nil, "", err
		}
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("verify through %s: %w", through, err)
		}
	}()
	cfg.Addrs, cfg.Through = []string{through}, true
	via, err := t.openWithLimits(ctx, cfg.Config, client.Open)
	if err != nil {
		return nil, through, err
	}
	defer func() { err = errors.Join(err, via.Close()) }()
	b, err := via.Bucket(ctx, bucket)
	if err != nil {
		return nil, through, err
	}
	comparing := o.config(t, via)
	comparing.Through = through
	if !o.verifyOnly {
		comparing.Input.Warn = nil // the import has warned
	}
	sum, err := compare(comparing, b.Pinned())
	return sum, through, err
}

// anotherNode returns a node that answers, preferably not the first one configured,
// which --through uses.
func anotherNode(ctx context.Context, t *cli, cfg client.Config) (string, error) {
	first := cfg.Addrs[0]
	cfg.Through = false // a relayed answer does not show whether the node's own address works
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return "", err
	}
	statuses, err := c.Status(ctx)
	if err := errors.Join(err, c.Close()); err != nil {
		return "", err
	}
	for _, s := range statuses {
		if s.Err == nil && !s.Relayed && !sameAddr(s.Addr, first) {
			return s.Addr, nil
		}
	}
	if len(statuses) > 1 {
		t.Err.Printf("no other node responds: verifying through the node used for the import\n")
	}
	return first, nil
}

// sameAddr reports whether two addresses are equivalent.
func sameAddr(a, b string) bool {
	if a == b {
		return true
	}
	first, err := net.ResolveUDPAddr("udp", a)
	if err != nil {
		return false
	}
	second, err := net.ResolveUDPAddr("udp", b)
	return err == nil && first.String() == second.String()
}

// redisPassword is the environment variable that redis-cli reads the password from.
const redisPassword = "REDISCLI_AUTH"

// importRedis imports from the Redis server in --from.
func importRedis(cmd *cobra.Command, t *cli, bucket string, o *importOptions) error {
	for _, name := range []string{
		"verify", "verify-only", "verify-addr", "follow",
		"format", "key-column", "value-column", "columns", "row-names", "separator", "quotes", "encoding", "references", "expiry-as", "no-expiry",
	} {
		if cmd.Flags().Changed(name) {
			return exitcode.Usagef("--%s is for a SOURCE, not for --from", name)
		}
	}
	server, err := resp.ParseURL(o.from)
	if err != nil {
		return exitcode.Usagef("--from: %w", err)
	}
	if server.Password == "" {
		server.Password, _ = t.lookupEnv(redisPassword)
	}
	if server.User != "" && server.Password == "" {
		return exitcode.Usagef("--from: user %q has no password, want one after a ':' or in the environment variable %s", server.User, redisPassword)
	}
	o.input.IgnoreExpiry = o.lasts != 0
	ctx := cmd.Context()
	from, err := t.transferConfig().OpenRedis(ctx, server) // before a bucket is created
	if err != nil {
		return err
	}
	defer from.Close()
	t.created.Redis = true
	r := importRun{cli: t, options: o, bucket: bucket, field: "import"}
	r.load = func(cfg transfer.Config, to *client.Bucket, state transfer.StateFile) (transfer.Figures, error) {
		return cfg.ImportRedis(ctx, from, redis.StoredKey, o.lasts.forAll(to), state)
	}
	return r.run(ctx)
}

// warnSpread warns about an import into a Redis database that is spread although nobody has asked for that.
func warnSpread(ctx context.Context, t *cli, b *client.Bucket) error {
	if _, id := b.ID(); id&sharding.SlotChoice != 0 {
		return nil
	}
	o, err := reload.OptionsFor(ctx, t.client.Load(), b.Name(), t.created)
	if o.OneSlot {
		t.warn(fmt.Sprintf("bucket %q is spread, so Redis clients cannot change all its keys together; to move it into one slot, run: %s",
			b.Name(), t.Err.Pasteable(loadname.SetCommand(b.Name(), "--one-slot"))))
	}
	return err
}
