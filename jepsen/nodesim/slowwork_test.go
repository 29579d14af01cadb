package nodesim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// verySlowSync exceeds the limits that suit fast disks. A single commit then outlasts most of them.
const verySlowSync = 3 * time.Second

func withVerySlowDisk(n *Node) {
	keepingSlowNodes(n)
	n.Disk.SlowDown(verySlowSync)
}

// runOnVerySlowDisks gives script a new client whose calls may take many syncs, and a bucket with one pair.
func runOnVerySlowDisks(t *testing.T, script func(ctx context.Context, c *Cluster, b *client.Bucket)) {
	testkit.Slow(t)
	Run(t, Config{Prepare: keepingSlowNodes}, func(t *testing.T, c *Cluster) {
		b, err := c.Admin.EnsureBucket(t.Context(), "b", kv.BucketOptions{})
		c.Must(err)
		c.Must(b.Set(t.Context(), "key", []byte("value")))
		c.Must(c.Admin.CreateBucket(t.Context(), "other"))
		for _, n := range c.Nodes() {
			n.Disk.SlowDown(verySlowSync)
		}

		c.Admin = c.NewClient(client.Config{Timeout: 40 * verySlowSync})
		script(t.Context(), c, c.Admin.LazyBucket("b"))
	})
}

// keepDisksBusy starts a write to all shards every second, so that each commit first waits for others.
func keepDisksBusy(ctx context.Context, b *client.Bucket) {
	for range wait.Every(ctx, time.Second) {
		go func() { _ = b.SetMany(ctx, probePairs(16)) }()
	}
}

func TestANewClientWritesToVerySlowDisks(t *testing.T) {
	for _, through := range []bool{false, true} {
		t.Run(fmt.Sprint("through a node: ", through), func(t *testing.T) {
			runOnVerySlowDisks(t, func(ctx context.Context, c *Cluster, _ *client.Bucket) {
				before := terms(c)
				b := c.NewClient(client.Config{Through: through}).LazyBucket("b")

				// The default deadline may not cover both the client's ID and its first write.
				c.Await("a write succeeds", 10*verySlowSync, func() error { return b.SetMany(ctx, probePairs(16)) })
				for range 5 {
					c.Must(b.SetMany(ctx, probePairs(16)))
				}
				if after := terms(c); !maps.Equal(after, before) {
					c.Fatalf("the terms went from %v to %v without a fault", before, after)
				}
			})
		})
	}
}

func TestCallsSucceedOnVerySlowDisks(t *testing.T) {
	for name, calls := range map[string]func(context.Context, *Cluster, *client.Bucket){
		"expire a key": func(ctx context.Context, c *Cluster, b *client.Bucket) {
			c.Must(b.Expiring(time.Second).Set(ctx, "key", nil))
			if _, found, err := b.Get(ctx, "key"); found || err != nil {
				c.Fatalf("got found: %t and the error %v, want neither", found, err)
			}
		},
		"order a bucket": func(ctx context.Context, c *Cluster, b *client.Bucket) {
			c.Must(c.Admin.SetOrdered(ctx, "b", true))
			c.Await("the bucket has its index", Patience, func() error {
				_, err := b.CountRange(ctx, kv.Range{})
				return err
			})
		},
		"replace a bucket": func(ctx context.Context, c *Cluster, b *client.Bucket) {
			c.Must(c.Admin.Reload(ctx, "b", client.ReloadOptions{}, func(load *client.Bucket) error { return load.Set(ctx, "key", []byte("new")) }))
			if value, _, err := b.Get(ctx, "key"); string(value) != "new" {
				c.Fatalf("got %q and the error %v, want the new value", value, err)
			}
		},
		"hold a bucket": func(ctx context.Context, c *Cluster, _ *client.Bucket) {
			old, err := c.Admin.Bucket(ctx, "b")
			c.Must(err)
			next, err := c.Admin.EnsureBucket(ctx, "next", kv.BucketOptions{})
			c.Must(err)
			held, err := c.Admin.HoldBucket(ctx, old, "next")
			c.Must(err)
			c.Must(next.Set(ctx, "key", nil))
			c.Must(c.Admin.ReplaceHeld(ctx, held, "next"))
		},
		"delete a bucket": func(ctx context.Context, c *Cluster, _ *client.Bucket) {
			c.Must(c.Admin.DeleteBucket(ctx, "b"))
		},
		"add a user": func(ctx context.Context, c *Cluster, _ *client.Bucket) {
			_, err := c.Admin.AddUser(ctx, client.NewUser{Name: "client", Grants: kv.Grants{{Bucket: kv.AllBuckets, Role: kv.RoleAdmin}}})
			c.Must(err)
		},
		"split a shard": func(ctx context.Context, c *Cluster, b *client.Bucket) {
			_, err := c.Admin.SplitShard(ctx, 1)
			c.Must(err)
			c.AwaitHealthy()
			c.Must(b.SetMany(ctx, probePairs(probeKeys)))
		},
		"drain a node": func(ctx context.Context, c *Cluster, _ *client.Bucket) {
			drained := c.Leader(1)
			c.Must(c.Admin.DrainNode(ctx, drained.Name))
			c.Await("another node leads", Patience, func() error {
				if c.Leader(1) == drained {
					return errors.New("the drained node leads")
				}
				return nil
			})
		},
		"exchange a node": func(ctx context.Context, c *Cluster, b *client.Bucket) {
			n := c.NewNode()
			n.Disk.SlowDown(verySlowSync)
			n.Start()
			c.Must(c.Admin.AddNode(ctx, n.Addr))
			c.Must(c.Admin.RemoveNode(ctx, "n3"))
			c.AwaitHealthy()
			c.Must(b.SetMany(ctx, probePairs(probeKeys)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runOnVerySlowDisks(t, func(ctx context.Context, c *Cluster, b *client.Bucket) {
				go keepDisksBusy(ctx, c.Admin.LazyBucket("other"))
				calls(ctx, c, b)
			})
		})
	}
}

func TestAClusterIsFoundedAndUpgradedOnVerySlowDisks(t *testing.T) {
	testkit.Slow(t)
	Run(t, Config{Prepare: withVerySlowDisk}, func(_ *testing.T, c *Cluster) {
		c.Await("the cluster has the newest format", Patience, func() error {
			for _, n := range c.Nodes() {
				if version := n.Status().ClusterVersion; version != codec.NewestVersion {
					return fmt.Errorf("node %s has format %d", n, version)
				}
			}
			return nil
		})
	})
}
