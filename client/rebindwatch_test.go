package client_test

import (
	"context"
	"iter"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// pulledWatch is a watch whose events a test takes one by one.
type pulledWatch struct {
	t    *testing.T
	next func() (client.Event, error, bool)
}

// pullWatch resumes from a token, or else starts with the existing pairs.
func pullWatch(t *testing.T, b *client.Bucket, token string) pulledWatch {
	ctx, cancel := context.WithTimeout(t.Context(), long)
	t.Cleanup(cancel)
	next, stop := iter.Pull2(b.Watch(ctx, client.WatchOptions{From: token, Present: true}))
	t.Cleanup(stop)
	return pulledWatch{t, next}
}

func (w pulledWatch) expect(kind kv.EventKind, value string) (token string) {
	w.t.Helper()
	e, err, _ := w.next()
	if err != nil || e.Kind != kind || string(e.Value) != value {
		w.t.Fatalf("got %v %q, %v, want %v %q", e.Kind, e.Value, err, kind, value)
	}
	return e.Token()
}

func (w pulledWatch) expectReset(value string) (token string) {
	w.t.Helper()
	w.expect(kv.EventReset, "")
	w.expect(kv.EventSet, value)
	return w.expect(kv.EventReady, "")
}

func (w pulledWatch) expectEnd(want error) {
	w.t.Helper()
	_, err, _ := w.next()
	expectError(w.t, "the end of the watch", err, want)
}

func TestWatchesRebind(t *testing.T) {
	withReloader(t, 1, func(t *testing.T, r *reloader) {
		ctx := t.Context()
		idle := []*client.Bucket{r.open(), r.open(), r.open(), r.open().Pinned()}
		running, resetting := pullWatch(t, r.open(), ""), pullWatch(t, r.open(), "")
		before := running.expectReset("1")
		resetting.expect(kv.EventReset, "")
		r.replace()
		after := running.expectReset("2")
		resetting.expectReset("2")
		pullWatch(t, r.open(), before).expectReset("2")
		pullWatch(t, idle[0], before).expectReset("2")
		pullWatch(t, idle[1], "").expectReset("2")

		testkit.Must(t, r.open().Set(ctx, "a", []byte("x")))
		running.expect(kv.EventSet, "x")
		pullWatch(t, idle[2], after).expect(kv.EventSet, "x")
		pullWatch(t, idle[3], before).expectEnd(client.ErrBucketReplaced)

		// The first contents come back, but their old positions don't.
		testkit.Must(t, r.admin.ReplaceBucket(ctx, t.Name(), r.keptName(), kv.ReplaceOptions{}))
		running.expectReset("1")
		pullWatch(t, r.open(), before).expectReset("1")

		testkit.Must(t, r.admin.DeleteBucket(ctx, t.Name()))
		r.load(t.Name())
		running.expectEnd(kv.ErrNoSuchStore)
		pullWatch(t, r.open(), after).expectEnd(kv.ErrInvalid)

		// A restore publishes a bucket by renaming it, which replaces nothing.
		testkit.Must(t, r.admin.RenameBucket(ctx, t.Name(), "renamed"))
		testkit.Must(t, r.admin.RenameBucket(ctx, "renamed", t.Name()))
		pullWatch(t, r.open(), after).expectEnd(kv.ErrInvalid)
	})
}
