package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/cmd/internal/transfer/resp"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// redisPassword is the environment variable that redis-cli reads the password from.
const redisPassword = "REDISCLI_AUTH"

// importRedis imports from the Redis server in --from. If it creates the bucket, it does so with hash tags,
// which Redis clients need.
func importRedis(cmd *cobra.Command, t *cli, bucket string, o *importOptions) error {
	for _, name := range []string{"verify", "verify-only", "verify-addr", "follow", "format", "key-column", "value-column", "references", "no-expiry"} {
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
	t.created = kv.BucketOptions{HashTags: true}
	return t.bucket(ctx, bucket, func(b *client.Bucket) error {
		warnUntagged(t, b)
		sum, err := o.config(t, t.client.Load()).ImportRedis(ctx, from, redis.StoredKey, o.lasts.forAll(b), o.state(b))
		if err != nil {
			return o.resumable(err)
		}
		failed := remark(t.Terminal, sum, "imported")
		if t.AsJSON {
			err = t.Out.JSON(sum)
		}
		return errors.Join(failed, err)
	})
}

// warnUntagged warns about an import into a bucket that Redis clients cannot use although its name says so.
// Database 0 accepts such a bucket.
func warnUntagged(t *cli, b *client.Bucket) {
	if _, id := b.ID(); id&sharding.HashTags == 0 && redis.DefaultDatabase(b.Name()) > 0 {
		t.warn(fmt.Sprintf("Redis clients cannot use the bucket %q as database %d, because it has no hash tags: "+
			"delete it and import with --create, or assign it in the setting redis_databases", b.Name(), redis.DefaultDatabase(b.Name())))
	}
}
