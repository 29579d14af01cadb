package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

func TestWriterCloseGivesUpIfNoNodeAnswers(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		var sent atomic.Int32
		cfg.Timeout, cfg.Limits.BatchKeys = 100*time.Millisecond, 10
		cfg.OnCall = func(_ context.Context, call client.CallInfo) {
			if call.Op != "retry" {
				sent.Add(1)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), long)
		defer cancel()
		b := must(w.open(cfg).EnsureBucket(ctx, "files", kv.BucketOptions{}))
		testkit.Must(t, n.trans.Close())
		writer := b.NewWriter(client.WriterConfig{Delay: forever})
		const writes = 900
		for i := range writes / 2 {
			testkit.Must(t, writer.Set(ctx, fmt.Sprint("set", i), nil))
			testkit.Must(t, writer.Delete(ctx, fmt.Sprint("delete", i)))
		}
		err := writer.Close()
		failed, _ := errors.AsType[*client.WriterError](err)
		if failed == nil || len(failed.Failed) != writes || kv.CodeOf(err) != kv.CodeUnavailable {
			t.Fatalf("got %v, want %d writes that were not applied", err, writes)
		}
		if got := sent.Load(); got > 4 {
			t.Errorf("%d batches have waited for their timeout, want only the first four", got)
		}
	})
}

func TestWriterCloseDoesNotRetryIfNoNodeAnswers(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		cfg.Timeout = 200 * time.Millisecond
		cfg.OnCall = func(_ context.Context, call client.CallInfo) {
			if call.Op == "retry" {
				t.Error("Close has waited for a second timeout")
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), long)
		defer cancel()
		b := must(w.open(cfg).EnsureBucket(ctx, "files", kv.BucketOptions{}))
		testkit.Must(t, b.Set(ctx, "first", nil)) // begins the session
		n.hangs(func(byte) { <-ctx.Done() })
		writer := b.NewWriter(client.WriterConfig{Delay: forever})
		testkit.Must(t, writer.Set(ctx, "a", nil))
		if err := writer.Close(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestWriterCloseWritesToTheShardsThatServe(t *testing.T) {
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	b, up := c.Bucket("b"), "up"
	for c.Shard(b, up) == c.Shard(b, "down") {
		up += "p"
	}
	bothWays(t, func(t *testing.T, through bool) {
		ctx, cancel := context.WithTimeout(t.Context(), long)
		defer cancel()
		cfg := c.ClientConfig()
		cfg.Through, cfg.Timeout = through, time.Second
		own := must(client.Open(ctx, cfg))
		defer own.Close()
		b := must(own.Bucket(ctx, "b"))
		testkit.Must(t, b.Delete(ctx, up)) // also begins the session
		c.FailShard(b, "down")
		defer c.Heal()
		writer := b.NewWriter(client.WriterConfig{Bytes: 1}) // one write in each batch
		testkit.Must(t, writer.Set(ctx, "down", nil))
		testkit.Must(t, writer.Set(ctx, up, nil))
		failed, _ := errors.AsType[*client.WriterError](writer.Close())
		if failed == nil || len(failed.Failed) != 1 || failed.Failed[0].Key != "down" || !must(b.Exists(ctx, up)) {
			t.Errorf("got %v, want only the key of the failed shard to fail", failed)
		}
	})
}

func TestClientCloseFlushesItsWriters(t *testing.T) {
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	bothWays(t, func(t *testing.T, through bool) {
		ctx, cfg := t.Context(), c.ClientConfig()
		cfg.Through = through
		own, name := must(client.Open(ctx, cfg)), fmt.Sprint("through-", through)
		b, gone := must(own.EnsureBucket(ctx, name, kv.BucketOptions{})), must(own.EnsureBucket(ctx, "gone", kv.BucketOptions{}))
		testkit.Must(t, own.DeleteBucket(ctx, "gone"))
		for _, prefix := range []string{"a", "b"} {
			writer := b.NewWriter(client.WriterConfig{Delay: forever})
			for i := range 250 {
				testkit.Must(t, writer.Set(ctx, fmt.Sprint(prefix, i), nil))
			}
		}
		testkit.Must(t, gone.NewWriter(client.WriterConfig{Delay: forever}).Set(ctx, "lost", nil))

		err := own.Close()
		if failed, _ := errors.AsType[*client.WriterError](err); failed == nil || len(failed.Failed) != 1 || failed.Failed[0].Key != "lost" {
			t.Errorf("got %v, want only the write to the deleted bucket to fail", err)
		}
		if got := must(c.Bucket(name).Count(ctx, "")); got != 500 {
			t.Errorf("got %d pairs, want 500", got)
		}
		if err := b.NewWriter(client.WriterConfig{}).Set(ctx, "late", nil); !errors.Is(err, client.ErrClosed) {
			t.Errorf("a writer of a closed client: got %v, want %v", err, client.ErrClosed)
		}
	})
}
