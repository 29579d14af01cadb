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
