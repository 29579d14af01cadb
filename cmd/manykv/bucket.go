package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

func bucketCommand(t *cli) *cobra.Command {
	return parentCommand("bucket", "Create, list, change and delete buckets",
		bucketCreateCommand(t), bucketDeleteCommand(t), bucketListCommand(t), bucketSetCommand(t))
}

func bucketCreateCommand(t *cli) *cobra.Command {
	var ifMissing bool
	var o kv.BucketOptions
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a bucket",
		Long: `Create a bucket, a namespace for keys. Its name is 1 to 255 bytes of UTF-8, without
control characters or ':'.

With --hash-tags, programs can atomically change several keys that have the same text in
braces, such as "{user7}:name" and "{user7}:mail". Redis clients need such a bucket.

With --ordered, the nodes keep an index of the keys in byte order. Searches by prefix then
examine only the matching keys, and --from and --to select ranges. Writing new keys is a
little slower. 'manykv bucket set' changes this option later.` + exitsHelp,
		RunE: t.connected(func(ctx context.Context, c *client.Client, args []string) error {
			create := func() error { return c.CreateBucketWith(ctx, args[0], o) }
			var err error
			if ifMissing {
				err = createIfMissing(create)
			} else {
				err = create()
			}
			switch {
			case err == nil:
				return nil
			case !errors.Is(err, kv.ErrExists):
				return fmt.Errorf("create bucket %q: %w", args[0], err)
			case ifMissing:
				return checkOptions(ctx, c, args[0], o)
			}
			return exitcode.Hint(fmt.Errorf("create bucket %q: %w", args[0], err), "use --if-missing to accept an existing bucket")
		}),
	}
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false, "succeed if the bucket already exists")
	cmd.Flags().BoolVar(&o.HashTags, "hash-tags", false, "allow atomic changes of several keys that have the same text in braces")
	cmd.Flags().BoolVar(&o.Ordered, "ordered", false, "keep an index of the keys in byte order, for ranges and fast searches by prefix")
	return t.connects(cmd)
}

// checkOptions returns an error if the existing bucket lacks a requested option.
func checkOptions(ctx context.Context, c *client.Client, name string, o kv.BucketOptions) error {
	if o == (kv.BucketOptions{}) {
		return nil
	}
	switch has, err := c.BucketInfo(ctx, name); {
	case err != nil:
		return err
	case o.HashTags && !has.HashTags:
		return fmt.Errorf("bucket %q exists without hash tags, which can only be set when a bucket is created", name)
	case o.Ordered && !has.Ordered:
		return exitcode.Hint(fmt.Errorf("bucket %q exists, but is not ordered", name), orderHint(name))
	}
	return nil
}

func bucketListCommand(t *cli) *cobra.Command {
	var long bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List all buckets, one name per line",
		Long: `List all buckets, one name per line, sorted.

--long prints a table with their options. For an ordered bucket, INDEX is "complete", or
says how many shards are still building it. In JSON, that number is "indexing".` + exitsHelp,
		RunE: t.connected(func(ctx context.Context, c *client.Client, _ []string) error {
			if long {
				return describeBuckets(ctx, t.Terminal, c)
			}
			return listBuckets(ctx, t.Terminal, c)
		}),
	}
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print one JSON array")
	cmd.Flags().BoolVarP(&long, "long", "l", false, "also show each bucket's options and the state of its index")
	return t.connects(cmd)
}

// bucketRow is a bucket in the output of --long.
type bucketRow struct {
	Name     string `json:"name"`
	HashTags bool   `json:"hash_tags"`
	Ordered  bool   `json:"ordered"`
	Indexing int    `json:"indexing"`
}

func (b bucketRow) cells() []string {
	index := "-"
	switch {
	case b.Indexing > 0:
		index = "building in " + terminal.Count(b.Indexing, "shard", "shards")
	case b.Ordered:
		index = "complete"
	}
	yes := map[bool]string{true: "yes", false: "no"}
	return []string{b.Name, yes[b.HashTags], yes[b.Ordered], index}
}

// bucketsAtOnce is how many buckets are described concurrently, so that they share round trips.
const bucketsAtOnce = 64

func describeBuckets(ctx context.Context, t *terminal.Terminal, c *client.Client) error {
	names, err := c.ListBuckets(ctx)
	if err != nil {
		return err
	}
	infos := make([]*kv.BucketInfo, len(names))
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(bucketsAtOnce)
	for i, name := range names {
		calls.Go(func() error {
			switch info, err := c.BucketInfo(ctx, name); {
			case err == nil:
				infos[i] = &info
			case !errors.Is(err, kv.ErrNoSuchStore): // otherwise it was deleted meanwhile
				return fmt.Errorf("bucket %q: %w", name, err)
			}
			return nil
		})
	}
	if err := calls.Wait(); err != nil {
		return err
	}
	all, table := []bucketRow{}, [][]string{{"NAME", "HASH TAGS", "ORDERED", "INDEX"}}
	for i, info := range infos {
		if info != nil {
			row := bucketRow{names[i], info.HashTags, info.Ordered, info.Indexing}
			all, table = append(all, row), append(table, row.cells())
		}
	}
	return t.ResultTable(all, table)
}

func listBuckets(ctx context.Context, t *terminal.Terminal, c *client.Client) error {
	names, err := c.ListBuckets(ctx)
	if err != nil {
		return err
	}
	if t.AsJSON {
		return t.Out.JSON(names)
	}
	for _, name := range names {
		t.Out.Printf("%s\n", name)
	}
	return nil
}

func bucketDeleteCommand(t *cli) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a bucket and all keys in it",
		Long: `Delete a bucket and all keys in it. This cannot be undone. The command asks you to type
the bucket's name; --yes skips the question, and is required without a terminal.

The name can be reused immediately. The nodes free the disk space within about a minute.
A new bucket of the same name is a different one: clients that still have the deleted
bucket open get "no such bucket" until they open it again.` + exitsHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, name := cmd.Context(), args[0]
			if !yes {
				if err := t.Confirm(ctx, fmt.Sprintf("This deletes bucket %q and all keys in it.", name), name); err != nil {
					return err
				}
			}
			return t.connect(ctx, func(c *client.Client) error {
				err := c.DeleteBucket(ctx, name)
				if errors.Is(err, kv.ErrNoSuchStore) {
					return exitcode.Hint(err, "'manykv bucket list' lists the buckets")
				}
				if err != nil {
					return fmt.Errorf("delete bucket %q: %w", name, err)
				}
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return t.connects(cmd)
}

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
	var maxWait time.Duration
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
			case maxWait < 0:
				return exitcode.Usagef("--wait %v, want 0 or more", maxWait)
			}
			return t.connect(cmd.Context(), func(c *client.Client) error { return t.setOrdered(cmd.Context(), c, args[0], ordered, maxWait) })
		},
	}
	cmd.Flags().BoolVar(&ordered, "ordered", false, "keep an index of the keys in byte order; --ordered=false removes it")
	cmd.Flags().DurationVar(&maxWait, "wait", 0, "wait until the index is complete, for at most this long")
	return t.connects(cmd)
}

func (t *cli) setOrdered(ctx context.Context, c *client.Client, name string, ordered bool, maxWait time.Duration) error {
	switch err := c.SetOrdered(ctx, name, ordered); {
	case errors.Is(err, kv.ErrNoSuchStore):
		return err
	case errors.Is(err, kv.ErrUnknown):
		return exitcode.Hint(fmt.Errorf("change bucket %q: %w", name, err), "it is safe to run the same command again")
	case err != nil:
		return fmt.Errorf("change bucket %q: %w", name, err)
	case !ordered:
		t.Out.Printf("bucket %q is not ordered\n", name)
	case maxWait == 0:
		t.Out.Printf("bucket %q is ordered; the nodes build its index in the background\n", name)
		t.Err.Printf("hint: '%s bucket list --long' shows when the index is complete\n", t.Err.Command())
	default:
		if err := t.awaitIndex(ctx, c, name, maxWait); err != nil {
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
func (t *cli) awaitIndex(ctx context.Context, c bucketDescriber, name string, maxWait time.Duration) error {
	var left atomic.Int64
	defer t.Progress(func() string {
		return "building the index: " + terminal.Count(left.Load(), "shard", "shards") + " left"
	})()
	for until := time.Now().Add(maxWait); ; {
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
				name, maxWait, terminal.Count(info.Indexing, "shard", "shards")), "the nodes keep building it; run the same command to wait again")
		case !wait.For(ctx, indexPoll):
			return context.Cause(ctx)
		}
	}
}
