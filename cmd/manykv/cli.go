package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

// cli holds what commands need: the cluster that flags, environment and contexts select, and the
// user's terminal.
type cli struct {
	*terminal.Terminal
	lookupEnv func(string) (string, bool)
	// setMemoryLimit is debug.SetMemoryLimit, or nil in tests, whose commands share a process.
	setMemoryLimit func(bytes int64) int64

	conn    connection
	create  bool                          // create a missing bucket
	created reload.Contents               // what a bucket that --create makes is for
	logger  *slog.Logger                  // the connection's logger; nil: only zoneWarning
	client  atomic.Pointer[client.Client] // the connection; nil until a node has answered
	dialed  atomic.Pointer[client.Config] // the connection's configuration; nil until a node has answered

	zoneWarned sync.Once // a command may connect several times

	forgotten string        // what forgottenBucket says about the arguments of a command that has --create
	spaceWait time.Duration // how long bulk writes wait if disks are full
	limits    kv.Limits     // the limits of the cluster that was opened last, to which bulk writes go
}

// connects adds the flags of commands that connect to a cluster.
func (t *cli) connects(cmd *cobra.Command) *cobra.Command {
	t.connectionFlags(cmd.Flags())
	return cmd
}

// creates adds the flag --create.
func (t *cli) creates(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&t.create, "create", false, "create the bucket if it does not exist")
	cmd.PreRun = func(cmd *cobra.Command, _ []string) { t.forgotten = forgottenBucket(cmd) }
}

// dial connects to the cluster that the flags select, for a command that handles no keys. It does not
// ask for the limits, because a hanging node would delay the commands that find and remove it.
func (t *cli) dial(ctx context.Context) (*client.Client, error) {
	return t.dialWith(ctx, t.throughPeers(onlyMembers))
}

func (t *cli) dialWith(
	ctx context.Context, open func(context.Context, client.Config, opener) (*client.Client, error),
) (*client.Client, error) {
	cfg, err := t.conn.load(t.lookupEnv)
	if err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(t.logger, slog.New(zoneWarning{t}))
	if t.Attended {
		start := time.Now()
		defer t.Progress(func() string {
			return fmt.Sprintf("waiting for a node to respond: %.0f s", time.Since(start).Seconds())
		})()
	}
	cl, err := open(ctx, cfg.Config, t.open)
	t.client.Store(cl)
	if err == nil {
		t.dialed.Store(&cfg.Config)
	} else if ctx.Err() != nil && !errors.Is(err, ctx.Err()) { // explainOpen has dropped the cause
		err = fmt.Errorf("%w (%w)", err, context.Cause(ctx))
	}
	return cl, err
}

// openWithLimits returns a client with the cluster's limit for keys. A lower limit would hide stored
// keys. With a higher one, only the shard of an oversized key would refuse its part of a batch.
// It also sets t.limits.
func (t *cli) openWithLimits(ctx context.Context, cfg client.Config, open opener) (*client.Client, error) {
	c, err := t.openChecked(ctx, cfg, open)
	if err != nil {
		return nil, err
	}
	t.limits = transfer.LimitsOf(ctx, c)
	keyBytes := t.limits.KeyBytes
	if keyBytes == 0 || keyBytes == cfg.Limits.WithDefaults().KeyBytes {
		return c, nil
	}
	if err := c.Close(); err != nil {
		return nil, err
	}
	cfg.Limits.KeyBytes = keyBytes
	return t.openChecked(ctx, cfg, open)
}

// open connects to the cluster. In interactive use without --timeout, it gives up early if no node answers. Scripts
// wait, because they may just have started the cluster.
func (t *cli) open(ctx context.Context, cfg client.Config) (*client.Client, error) {
	if _, limited := ctx.Deadline(); limited || t.conn.timeoutSet || cfg.Timeout <= answerWait {
		return client.Open(ctx, cfg)
	}
	if !t.Attended {
		late := time.AfterFunc(answerWait, func() {
			t.Err.Printf("no node has answered yet at %s: retrying for up to %v (--timeout)\n", strings.Join(cfg.Addrs, ", "), cfg.Timeout)
		})
		defer late.Stop()
		return client.Open(ctx, cfg)
	}
	first, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	cl, err := client.Open(first, cfg)
	if errors.Is(err, kv.ErrUnavailable) && !errors.Is(err, client.ErrNoAnswer) && ctx.Err() == nil {
		return client.Open(ctx, cfg) // a node has answered: its cluster may be starting
	}
	return cl, err
}

// explainOpen makes an error of open easier to read. If no node has answered, it omits the details of the last
// attempt, except for an unknown host name.
func explainOpen(err error, addrs []string) error {
	if errors.Is(err, kv.ErrUnavailable) && !errors.Is(err, client.ErrNoAnswer) {
		return exitcode.Hint(err, notServingHint)
	}
	if !errors.Is(err, client.ErrNoAnswer) {
		return err
	}
	short := fmt.Errorf("%w: %w at %s", kv.ErrUnavailable, client.ErrNoAnswer, strings.Join(addrs, ", "))
	if unknown, ok := errors.AsType[*net.DNSError](err); ok {
		return fmt.Errorf("%w: %w", short, unknown)
	}
	return short
}

// connect calls use with a connection that has the cluster's limits.
func (t *cli) connect(ctx context.Context, use func(*client.Client) error) (err error) {
	c, err := t.dialWith(ctx, t.openWithLimits)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return t.hintThrough(ctx, c, use(c))
}

// bucket calls use with a bucket of the cluster. With --create, it creates a missing one.
func (t *cli) bucket(ctx context.Context, name string, use func(*client.Bucket) error) error {
	return t.connect(ctx, func(c *client.Client) error {
		t.warnForgotten(ctx, c, name)
		b, err := openBucket(ctx, c, name, t.create, t.created)
		if err != nil {
			return err
		}
		return use(b)
	})
}

// connected returns a RunE function that calls do with a connection from dial.
func (t *cli) connected(do func(context.Context, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) (err error) {
		c, err := t.dial(cmd.Context())
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		return t.hintThrough(cmd.Context(), c, do(cmd.Context(), c, args))
	}
}

// inBucket returns a RunE function that calls do with the bucket that the first argument names.
func (t *cli) inBucket(do func(context.Context, *client.Bucket, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return t.bucket(cmd.Context(), args[0], func(b *client.Bucket) error { return do(cmd.Context(), b, args) })
	}
}

func openBucket(ctx context.Context, c *client.Client, name string, create bool, from reload.Contents) (*client.Bucket, error) {
	b, err := c.Bucket(ctx, name)
	if !create || !errors.Is(err, kv.ErrNoSuchStore) {
		return b, err
	}
	o, err := reload.OptionsFor(ctx, c, name, from)
	if err != nil {
		return nil, err
	}
	err = createIfMissing(func() error { return c.CreateBucketWith(ctx, name, o) })
	if err != nil && !errors.Is(err, kv.ErrExists) {
		return nil, fmt.Errorf("create bucket %q: %w", name, err)
	}
	return c.Bucket(ctx, name)
}

// createAttempts limits how many leaders in a row may be lost while they create a bucket.
const createAttempts = 3

// createIfMissing calls create for a caller that accepts kv.ErrExists, and so can repeat it if the leader was lost
// before it answered.
func createIfMissing(create func() error) error {
	err := create()
	for range createAttempts - 1 {
		if !errors.Is(err, kv.ErrUnknown) || errors.Is(err, context.DeadlineExceeded) {
			break
		}
		if again := create(); again == nil || errors.Is(again, kv.ErrExists) {
			return again // any other error leaves the first outcome unknown
		}
	}
	return err
}
