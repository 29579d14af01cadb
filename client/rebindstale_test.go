package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestStaleReadsRebindWithoutAQuorum(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := testcluster.New(t, cluster.Open, 3, nil)
		c.StartAll()
		ctx, admin := t.Context(), c.Client(c.ClientConfig())
		for _, name := range []string{"live", "next"} {
			testkit.Must(t, must(admin.EnsureBucket(ctx, name, kv.BucketOptions{})).Set(ctx, "k", []byte(name)))
		}
		direct, through := c.ClientConfig(0), c.ClientConfig(0)
		through.Through = true
		var buckets []*client.Bucket
		for _, cfg := range []client.Config{direct, through} {
			buckets = append(buckets, must(c.Client(cfg).Bucket(ctx, "live")).Reading(kv.Stale))
		}
		c.Halt(1) // so that node 0 is in every quorum of the switch
		testkit.Await(t, "the replacement", func() bool { return admin.ReplaceBucket(ctx, "live", "next", kv.ReplaceOptions{}) == nil })
		c.Halt(2)

		direct.Read = kv.Stale
		buckets = append(buckets, must(c.Client(direct).Bucket(ctx, "live")))
		for _, b := range buckets {
			expectEqual(t, "a stale read", string(must(b.GetMany(ctx, []string{"k"}))[0].Value), "next")
			expectEqual(t, "a stale count", must(b.Count(ctx, "")), 1)
			short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			results, _ := b.IncrementMany(short, []kv.Increment{{Key: "n", Delta: 1}})
			cancel()
			expectError(t, "a write", results[0].Err, kv.ErrUnavailable)
		}
		c.Start(1)
		for _, b := range buckets {
			testkit.Await(t, "a write", func() bool { return b.Set(ctx, "k", nil) == nil })
		}
	})
}
