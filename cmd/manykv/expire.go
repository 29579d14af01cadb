package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
)

// ttl is a time to live given by the user; 0 if none is given.
type ttl time.Duration

func parseTTL(text string) (ttl, error) {
	d, err := config.Duration(text)
	if err == nil && (d <= 0 || d > kv.MaxTTL) {
		err = fmt.Errorf("want more than 0 and at most %.0fd (100 years)", kv.MaxTTL.Hours()/24)
	}
	return ttl(d), err
}

// add adds the flag --ttl to a command that writes what, such as "the pair".
func (t *ttl) add(f *pflag.FlagSet, what string) {
	f.Var(&parsed{kind: "duration", set: parseTo(t, parseTTL)}, "ttl", "time to live of "+what+", such as 90s, 24h or 7d (default: no expiry)")
}

// of returns b for writing pairs with this time to live.
func (t *ttl) of(b *client.Bucket) *client.Bucket { return b.Expiring(time.Duration(*t)) }

// expiring is a bucket whose ChangeMany, which writes hashes, applies the time to live, too.
type expiring struct {
	*client.Bucket
	ttl time.Duration // 0: each change has its own
}

// forAll returns b for writing pairs of all types with this time to live.
func (t *ttl) forAll(b *client.Bucket) expiring { return expiring{t.of(b), time.Duration(*t)} }

func (b expiring) ChangeMany(ctx context.Context, changes []kv.Change) error {
	for i := range changes {
		if changes[i].Do == kv.ChangeSet {
			changes[i].TTL = cmp.Or(b.ttl, changes[i].TTL)
		}
	}
	return b.Bucket.ChangeMany(ctx, changes)
}

const expireHelp = `Set the time to live (TTL) of a key, starting now. TTL is a duration, such as 90s, 24h or
7d, and at most 100 years. The value stays the same but gets a new version. With --never,
the key no longer expires.

Keys expire up to 0.1 s late, never early. Time during which the key's shard has no leader
does not count. To see the remaining TTL, use 'manykv get --with-ttl'. To remove a key now,
use 'manykv delete'.` + exitsHelp

func expireCommand(t *cli) *cobra.Command {
	var never bool
	cmd := &cobra.Command{
		Use:   "expire BUCKET KEY [TTL]",
		Short: "Set or remove the expiry of a key",
		Long:  expireHelp,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var lasts ttl
			if never == (len(args) > 2) {
				return exitcode.Usagef("want either TTL or --never")
			}
			if !never {
				if lasts, err = parseTTL(args[2]); err != nil {
					return exitcode.Usagef("TTL %q: %w", args[2], err)
				}
			}
			return t.bucket(cmd.Context(), args[0], func(b *client.Bucket) error {
				found, err := expire(cmd.Context(), b, args[1], time.Duration(lasts))
				if err == nil && !found {
					err = fmt.Errorf("key %q of bucket %q: %w", args[1], args[0], errNotFound)
				}
				return err
			})
		},
	}
	cmd.Flags().BoolVar(&never, "never", false, "remove the expiry: keep the key until it is deleted")
	return t.connects(cmd)
}

// expirer is what expire needs of a bucket.
type expirer interface {
	Items(ctx context.Context, keys []string) ([]*kv.Item, error)
	Change(ctx context.Context, changes ...kv.Change) (uint64, error)
}

// expire sets the TTL of a key; found is false if the key does not exist. It checks the version, because
// changing the TTL of a missing key does nothing and succeeds.
func expire(ctx context.Context, b expirer, key string, ttl time.Duration) (found bool, err error) {
	for {
		items, err := b.Items(ctx, []string{key})
		if err != nil || items[0] == nil {
			return false, err
		}
		_, err = b.Change(ctx, kv.Change{Key: key, Check: true, Version: items[0].Version, Do: kv.ChangeTTL, TTL: ttl})
		if !errors.Is(err, kv.ErrConflict) {
			return true, err
		}
	}
}
