package client_test

import (
	"context"
	"errors"
	"iter"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestWatchProgress(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	b := openReal(t, false, kv.Limits{}).b
	ctx, cancel := context.WithTimeout(t.Context(), long)
	defer cancel()
	pull := func(o client.WatchOptions) pulledWatch {
		o.Prefix = "quiet/"
		next, stop := iter.Pull2(b.Watch(ctx, o))
		t.Cleanup(stop)
		return pulledWatch{t, next}
	}
	w := pull(client.WatchOptions{Progress: true})
	begun := w.expect(kv.EventProgress, "")
	plain := pull(client.WatchOptions{From: begun})
	testkit.Must(t, b.Set(ctx, "quiet/a", []byte("1")))
	plain.expect(kv.EventSet, "1")
	e, err, _ := w.next()
	for err == nil && e.Kind == kv.EventProgress { // on a slow machine
		e, err, _ = w.next()
	}
	if err != nil || e.Key != "quiet/a" {
		t.Fatalf("got %+v, %v, want the write that followed the first progress", e.Event, err)
	}

	testkit.Must(t, b.Set(ctx, "other", nil))
	token := e.Token()
	for token == e.Token() {
		token = w.expect(kv.EventProgress, "")
	}
	resumed := pull(client.WatchOptions{From: token, Progress: true})
	resumed.expect(kv.EventProgress, "")
	testkit.Must(t, b.Set(ctx, "quiet/a", []byte("2")))
	resumed.expect(kv.EventSet, "2")
	plain.expect(kv.EventSet, "2") // it has been quiet for as long
}

// In an errgroup, the cause is the error of another call.
func TestWatchEndsWithTheErrorOfItsContext(t *testing.T) {
	b := openReal(t, false, kv.Limits{}).b
	for _, running := range []bool{false, true} {
		ctx, cancel := context.WithCancelCause(t.Context())
		if !running {
			cancel(kv.ErrNoSuchStore)
		}
		var last error
		for _, last = range b.Watch(ctx, client.WatchOptions{Progress: true}) {
			cancel(kv.ErrNoSuchStore)
		}
		cancel(nil)
		if !errors.Is(last, context.Canceled) || errors.Is(last, kv.ErrNoSuchStore) {
			t.Errorf("running %v: got %v, want only the context's error", running, last)
		}
	}
	ctx, cancel := context.WithTimeoutCause(t.Context(), 1, errors.New("too late"))
	defer cancel()
	for _, err := range b.Watch(ctx, client.WatchOptions{}) {
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the deadline's error", err)
		}
	}
}

func TestWatchOfALazyBucket(t *testing.T) {
	withReloader(t, 1, func(t *testing.T, r *reloader) {
		following, pinned := pullWatch(t, r.admin.LazyBucket(t.Name()), ""), pullWatch(t, r.admin.LazyBucket(t.Name()).Pinned(), "")
		following.expectReset("1")
		pinned.expectReset("1")
		r.replace()
		following.expectReset("2")
		pinned.expectEnd(client.ErrBucketReplaced)
	})
}
