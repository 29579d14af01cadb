package client_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestACursorOfOtherContentsIsRefused(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	pairs := make([]kv.Pair, 2500)
	for i := range pairs {
		pairs[i].Key = fmt.Sprint(i)
	}
	filled := func(c *kvtest.Cluster, name string) *client.Bucket {
		b := c.Bucket(name)
		testkit.Must(t, b.SetMany(ctx, pairs))
		return b
	}
	own, other := kvtest.StartCluster(t, kvtest.Config{Nodes: 1}), kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	_, cursor, err := filled(own, "b").ListKeys(ctx, 0)
	testkit.Must(t, err)
	if keys, _, err := own.Bucket("b").ListKeys(ctx, cursor); cursor == 0 || len(keys) == 0 || err != nil {
		t.Fatalf("cursor %d continues with %d keys, %v", cursor, len(keys), err)
	}

	for what, b := range map[string]*client.Bucket{"another bucket": filled(own, "c"), "another cluster": filled(other, "b")} {
		if _, _, err := b.ListKeys(ctx, cursor); !errors.Is(err, client.ErrBucketReplaced) {
			t.Errorf("ListKeys in %s: got %v, want %v", what, err, client.ErrBucketReplaced)
		}
		for _, err := range b.Pages(ctx, "", cursor) {
			if !errors.Is(err, client.ErrBucketReplaced) {
				t.Errorf("Pages in %s: got %v, want %v", what, err, client.ErrBucketReplaced)
			}
		}
	}
}
