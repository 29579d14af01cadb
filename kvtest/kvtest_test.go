package kvtest_test

import (
	"testing"

	"go.uber.org/goleak"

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
