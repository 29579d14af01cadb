package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestAProgramStartsBeforeItsCluster(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, through bool) {
		ctx, w := t.Context(), newFakeCluster(t, "test")
		n := w.node("n1")
		testkit.Must(t, n.trans.Close())
		cfg := w.config(n.addr)
		cfg.Through = through
		c := must(client.OpenLazy(cfg))
		defer c.Close()
		b := c.LazyBucket("files")
		short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		if err := b.Set(short, "a", nil); !errors.Is(err, client.ErrNoAnswer) || kv.CodeOf(err) != kv.CodeUnavailable {
			t.Errorf("without a node: got %v, want %v", err, client.ErrNoAnswer)
		}

		waiting := make(chan error)
		go func() { waiting <- b.Set(ctx, "a", nil) }()
		n.listen(n.addr)
		w.form(n)
		if err := <-waiting; !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("without the bucket: got %v, want %v", err, kv.ErrNoSuchStore)
		}
		testkit.Must(t, c.CreateBucket(ctx, "files"))
		testkit.Must(t, b.Set(ctx, "a", []byte("1")))
		if got := must(c.LazyBucket("files").GetBulk(ctx, []string{"a"})); string(got[0].Value) != "1" {
			t.Errorf("got %q, want 1", got[0].Value)
		}
	})
}

func TestCloseEndsTheWaitForTheCluster(t *testing.T) {
	t.Parallel()
	cfg := newFakeCluster(t, "test").config(silence(t))
	cfg.Timeout = forever
	c := must(client.OpenLazy(cfg))
	time.AfterFunc(10*time.Millisecond, func() { c.Close() })
	if err := unaided(t, func(ctx context.Context) error { return c.LazyBucket("b").Set(ctx, "a", nil) }); !errors.Is(err, client.ErrClosed) {
		t.Errorf("got %v, want %v", err, client.ErrClosed)
	}
}

func TestALazyBucketIsPinnedToItsFirstContents(t *testing.T) {
	ctx, c := t.Context(), openReal(t, false, kv.Limits{})
	testkit.Must(t, c.b.Set(ctx, "k", []byte("old")))
	lazy := c.LazyBucket(t.Name())
	pinned := lazy.Pinned()
	if n := must(pinned.Count(ctx, "")); n != 1 {
		t.Fatalf("got %d keys, want 1", n)
	}
	testkit.Must(t, must(c.EnsureBucket(ctx, "lazy-next", kv.BucketOptions{})).Set(ctx, "k", []byte("new")))
	testkit.Must(t, c.ReplaceBucket(ctx, t.Name(), "lazy-next", kv.ReplaceOptions{}))
	if value, _, err := lazy.Get(ctx, "k"); string(value) != "new" {
		t.Errorf("got %q, %v; want the new contents", value, err)
	}
	if value, _, err := pinned.Get(ctx, "k"); !errors.Is(err, client.ErrBucketReplaced) {
		t.Errorf("pinned: got %q, %v; want %v", value, err, client.ErrBucketReplaced)
	}
}

func TestACursorOfALazyBucketSkipsNoKey(t *testing.T) {
	ctx, c := t.Context(), openReal(t, false, kv.Limits{})
	lazy := c.LazyBucket(t.Name())
	pinned := lazy.Pinned()
	if lazy.Cursor("k") != 0 || pinned.Cursor("k") != 0 {
		t.Errorf("before the first call: got %d and %d, want the beginning", lazy.Cursor("k"), pinned.Cursor("k"))
	}
	testkit.Must(t, lazy.Set(ctx, "k", nil))
	if want := c.b.Cursor("k"); lazy.Cursor("k") != want || pinned.Cursor("k") != want {
		t.Errorf("after it: got %d and %d, want %d", lazy.Cursor("k"), pinned.Cursor("k"), want)
	}
}
