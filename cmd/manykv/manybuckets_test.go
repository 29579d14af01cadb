package main

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

var manyBuckets = flag.Int("buckets", 200, "number of buckets in TestManyBuckets")

// TestManyBuckets is run with 10,000 buckets by `make test-buckets`, for the times that it logs.
func TestManyBuckets(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), apart: true}
	s.background("up", fmt.Sprint("--port=", takePorts(t, 3))).says("ready")
	cfg, err := client.LoadConfig(filepath.Join(s.dir, defaultDir, "client.toml"))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Timeout = callTimeout
	c, err := client.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	timed := func(what string, do func()) {
		began := time.Now()
		do()
		t.Logf("%s: %.1f s", what, time.Since(began).Seconds())
	}
	each := func(do func(name string) error) {
		var all errgroup.Group
		all.SetLimit(bucketsAtOnce)
		for i := range *manyBuckets {
			all.Go(func() error { return do(fmt.Sprint("tenant-", i)) })
		}
		if err := all.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	awaitIndexes := func() {
		testkit.Await(t, "all indexes are complete", func() bool {
			return strings.Count(s.must("", "bucket", "list", "--long"), "complete") == *manyBuckets
		})
	}
	withBucket := func(do func(b *client.Bucket) error) {
		each(func(name string) error {
			b, err := c.Bucket(t.Context(), name)
			if err != nil {
				return err
			}
			return do(b)
		})
	}
	timed("create", func() {
		each(func(name string) error { return c.CreateBucketWith(t.Context(), name, kv.BucketOptions{Ordered: true}) })
	})
	timed("write a key to each", func() {
		withBucket(func(b *client.Bucket) error { return b.Set(t.Context(), "name", []byte(b.Name())) })
	})
	timed("wait for the indexes", awaitIndexes)
	timed("bucket list --long", awaitIndexes)
	timed("backup", func() { s.must("", "backup", "all.backup") })
	timed("delete", func() { each(func(name string) error { return c.DeleteBucket(t.Context(), name) }) })
	timed("restore", func() { s.must("", "restore", "all.backup") })
	timed("wait for the indexes", awaitIndexes)
	withBucket(func(b *client.Bucket) error {
		var found []string
		for p, err := range b.RangePairs(t.Context(), kv.Range{From: "a"}) {
			if err != nil {
				return err
			}
			found = append(found, p.Key+"="+string(p.Value))
		}
		if len(found) != 1 || found[0] != "name="+b.Name() {
			return fmt.Errorf("bucket %s has %q", b.Name(), found)
		}
		return nil
	})
}
