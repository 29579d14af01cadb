package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const bucketSetHelp = `Change an option of a bucket.

--ordered adds an index of the keys in byte order. Searches by prefix then examine only the
matching keys, and --from and --to select ranges. The nodes build the index in the
background, while the bucket serves reads and writes. Until it is complete, listings are
correct but slower. --wait waits for that, and 'manykv bucket list --long' shows it.

--ordered=false removes the index. Neither changes any key or value.` + exitsHelp

// indexPoll is the pause between two checks of an index, each of which calls all nodes.
const indexPoll = 250 * time.Millisecond

func bucketSetCommand(t *cli) *cobra.Command {
	var ordered bool
	var patience time.Duration
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Make a bucket ordered, or remove that option",
		Long:  bucketSetHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 2 && (args[1] == "true" || args[1] == "false") {
				return exitcode.Usagef("bucket set takes NAME alone; write --ordered=%s, with '='", args[1])
			}
			return asUsed(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case !cmd.Flags().Changed("ordered"):
				return exitcode.Usagef("nothing to change: give --ordered or --ordered=false")
			case patience < 0:
				return exitcode.Usagef("--wait %v, want 0 or more", patience)
			}
			return t.connect(cmd.Context(), func(c *client.Client) error { return t.setOrdered(cmd.Context(), c, args[0], ordered, patience) })
		},
	}
	cmd.Flags().BoolVar(&ordered, "ordered", false, "keep an index of the keys in byte order; --ordered=false removes it")
	cmd.Flags().DurationVar(&patience, "wait", 0, "wait until the index is complete, for at most this long")
	return t.connects(cmd)
}

func (t *cli) setOrdered(ctx context.Context, c *client.Client, name string, ordered bool, patience time.Duration) error {
	switch err := c.SetOrdered(ctx, name, ordered); {
	case errors.Is(err, kv.ErrNoSuchStore):
		return err
	case errors.Is(err, kv.ErrUnknown):
		return exitcode.Hint(fmt.Errorf("change bucket %q: %w", name, err), "it is safe to run the same command again")
	case err != nil:
		return fmt.Errorf("change bucket %q: %w", name, err)
	case !ordered:
		t.Out.Printf("bucket %q is not ordered\n", name)
	case patience == 0:
		t.Out.Printf("bucket %q is ordered; the nodes build its index in the background\n", name)
		t.Err.Printf("hint: '%s bucket list --long' shows when the index is complete\n", t.Err.Command())
	default:
		if err := t.awaitIndex(ctx, c, name, patience); err != nil {
			return err
		}
		t.Out.Printf("bucket %q is ordered, and its index is complete\n", name)
	}
	return nil
}

// bucketDescriber is a client.
type bucketDescriber interface {
	BucketInfo(ctx context.Context, name string) (kv.BucketInfo, error)
}

// awaitIndex waits until the index of a bucket is complete.
func (t *cli) awaitIndex(ctx context.Context, c bucketDescriber, name string, patience time.Duration) error {
	var left atomic.Int64
	defer t.Progress(func() string {
		return "building the index: " + terminal.Count(left.Load(), "shard", "shards") + " left"
	})()
	for until := time.Now().Add(patience); ; {
		var info kv.BucketInfo
		err := transfer.Retry(ctx, t.conn.timeout, func(ctx context.Context) (err error) {
			info, err = c.BucketInfo(ctx, name)
			return err
		})
		left.Store(int64(info.Indexing))
		switch {
		case err != nil:
			return fmt.Errorf("wait for the index of bucket %q: %w", name, err)
		case !info.Ordered:
			return fmt.Errorf("another client has removed the index of bucket %q", name)
		case info.Indexing == 0:
			return nil
		case time.Now().After(until):
			return exitcode.Hint(fmt.Errorf("bucket %q is ordered, but after %v its index is still incomplete in %s",
				name, patience, terminal.Count(info.Indexing, "shard", "shards")), "the nodes keep building it; run the same command to wait again")
		case !wait.For(ctx, indexPoll):
			return context.Cause(ctx)
		}
	}
}
