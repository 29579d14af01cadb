package kvtest_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

func TestStart(t *testing.T) {
	for _, name := range []string{"one", "another"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			c := kvtest.Start(t)
			if err := c.CreateBucket(ctx, "files"); err != nil { // fails if parallel tests share a cluster
				t.Fatal(err)
			}
			b, err := c.Bucket(ctx, "files")
			if err != nil {
				t.Fatal(err)
			}
			if err := b.Set(ctx, "a", []byte(name)); err != nil {
				t.Fatal(err)
			}
			if value, found, err := b.Get(ctx, "a"); string(value) != name || !found || err != nil {
				t.Errorf("got %q, %v, %v, want %s", value, found, err, name)
			}
		})
	}
}

// A bucket's ID decides the shards and the order of its keys.
func TestBucketsHaveTheSameIDsInEveryRun(t *testing.T) {
	t.Parallel()
	single, err := kvtest.Start(t).EnsureBucket(t.Context(), "files", kv.BucketOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_, first := single.ID()
	_, second := kvtest.StartCluster(t, kvtest.Config{Nodes: 1}).Bucket("files").ID()
	if first != 1 || second != 1 {
		t.Errorf("got the IDs %d and %d, want 1 for both", first, second)
	}
}
