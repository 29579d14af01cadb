package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/kv"
)

func bucketCommand(t *cli) *cobra.Command {
	return group("bucket", "Create, list, change and delete buckets",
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
