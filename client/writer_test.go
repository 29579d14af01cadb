package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// Writes of many goroutines share calls, and writes of a key keep their order.
func TestWriter(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	ctx := t.Context()
	c := w.open(w.config(n.addr))
	testkit.Must(t, c.CreateBucket(ctx, "files"))
	b, err := c.Bucket(ctx, "files")
	testkit.Must(t, err)
	var mu sync.Mutex
	calls := 0
	n.hangs(func(method byte) {
		if method == wire.MethodParts {
			mu.Lock()
			defer mu.Unlock()
			calls++
		}
	})
	const writers, each = 20, 200
	writer := b.NewWriter(client.WriterConfig{Bytes: 20_000}) // less than all writes take
	var all sync.WaitGroup
	for i := range writers {
		all.Go(func() {
			own := fmt.Sprint("own/", i)
			for j := range each {
				err := errors.Join(writer.Set(ctx, own, fmt.Append(nil, j)), writer.Set(ctx, fmt.Sprint(i, "/", j), []byte("v")))
				if j%2 == 1 {
					err = errors.Join(err, writer.Delete(ctx, fmt.Sprint(i, "/", j)))
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	testkit.Must(t, writer.Flush(ctx))
	if n, err := b.Count(ctx, ""); n != writers*(1+each/2) || err != nil {
		t.Errorf("there are %d keys, %v, want %d", n, err, writers*(1+each/2))
	}
	for i := range writers {
		if value, _ := w.value(fmt.Sprint("own/", i)); string(value) != fmt.Sprint(each-1) {
			t.Errorf("key %d is %s, want the last value", i, value)
		}
	}
	if calls > writers*each/4 {
		t.Errorf("%d calls of %d writes", calls, writers*each*5/2)
	}
	if err := writer.Set(ctx, "large", make([]byte, kv.MaxValueBytes+1)); !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("a value that is too large: %v", err)
	}
	testkit.Must(t, writer.Delete(ctx, "own/0"))
	testkit.Must(t, writer.Close())
	testkit.Must(t, writer.Close())
	if _, found := w.value("own/0"); found {
		t.Error("Close has not written what was waiting")
	}
}

// Batches that build up during a call are divided, because nodes may have smaller limits than the
// client, and several calls run concurrently. More may build up than one call of the client can
// have.
func TestWriterDividesLargeBatches(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	ctx := t.Context()
	w := newFakeCluster(t, "test")
	w.limits = kv.Limits{BatchKeys: 1000, BatchBytes: 4 << 20}
	n := w.node("n1")
	w.form(n)
	cfg := w.config(n.addr)
	cfg.Through = true
	cfg.Limits.BatchBytes = 8 << 20
	c := w.open(cfg)
	testkit.Must(t, c.CreateBucket(ctx, "files"))
	b, err := c.Bucket(ctx, "files")
	testkit.Must(t, err)
	testkit.Must(t, b.Set(ctx, "begins the session", nil))
	begun := make(chan struct{})
	gathered := make(chan struct{})
	several := make(chan struct{})
	resume := sync.OnceFunc(func() { close(gathered) })
	defer resume()
	var calls atomic.Int32
	n.hangs(func(method byte) {
		if method != wire.MethodBatch {
			return
		}
		switch calls.Add(1) {
		case 1:
			close(begun)
			<-gathered
		case 2:
			<-several
		case 3:
			close(several)
		}
	})
	writer := b.NewWriter(client.WriterConfig{Bytes: 16 << 20})
	testkit.Must(t, writer.Set(ctx, "first", nil))
	<-begun
	const small, large = 2500, 9
	for i := range small {
		testkit.Must(t, writer.Set(ctx, fmt.Sprint("small/", i), nil))
		testkit.Must(t, writer.Delete(ctx, fmt.Sprint("none/", i)))
	}
	full, cancel := context.WithTimeout(ctx, long/4)
	defer cancel()
	for i := range large {
		testkit.Must(t, writer.Set(full, fmt.Sprint("large/", i), make([]byte, 1<<20)))
	}
	resume()
	testkit.Must(t, writer.Close())
	for key, many := range map[string]int{"small/": small, "large/": large} {
		for i := range many {
			if _, found := w.value(fmt.Sprint(key, i)); !found {
				t.Fatalf("%s%d was not written", key, i)
			}
		}
	}
}

// writerOf returns a writer with the given time-out in a cluster of one node.
func writerOf(t *testing.T, timeout time.Duration, cfg client.WriterConfig) (*fakeCluster, *node, *client.Writer) {
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	config := w.config(n.addr)
	config.Timeout = timeout
	c := w.open(config)
	setup, cancel := context.WithTimeout(t.Context(), long) // instead of timeout
	defer cancel()
	testkit.Must(t, c.CreateBucket(setup, "files"))
	b, err := c.Bucket(setup, "files")
	testkit.Must(t, err)
	testkit.Must(t, b.Set(setup, "first", nil)) // begins the session
	return w, n, b.NewWriter(cfg)
}

// failures returns the failed writes that Flush reports.
func failures(t *testing.T, w *client.Writer, want int) []client.FailedWrite {
	t.Helper()
	var failed *client.WriterError
	if err := w.Flush(t.Context()); !errors.As(err, &failed) || len(failed.Failed) != want {
		t.Fatalf("flushed: %v, want %d failed writes", err, want)
	}
	return failed.Failed
}

// A write whose answer was lost succeeds if a retry is answered in time.
func TestWriterFindsOutWhatWasWritten(t *testing.T) {
	t.Parallel()
	const timeout = 2 * time.Second // a retry has as much
	w, n, writer := writerOf(t, timeout, client.WriterConfig{})
	resume := make(chan struct{})
	n.hangs(func(byte) { <-resume })
	began := time.Now()
	time.AfterFunc(timeout+50*time.Millisecond, func() { close(resume) })
	testkit.Must(t, writer.Set(t.Context(), "a", []byte("1")))
	testkit.Must(t, writer.Delete(t.Context(), "first"))
	testkit.Must(t, writer.Close())
	if took := time.Since(began); took < timeout {
		t.Errorf("the writes took %v: no call has failed", took)
	}
	_, deleted := w.value("first")
	if value, _ := w.value("a"); string(value) != "1" || deleted {
		t.Errorf("a is %q, first is there: %v", value, deleted)
	}
}

// Without an answer, a writer reports the keys of unknown outcome.
func TestWriterTellsWhatIsUnknown(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	_, n, writer := writerOf(t, 500*time.Millisecond, client.WriterConfig{Bytes: 200})
	resume := make(chan struct{})
	n.hangs(func(byte) { <-resume })
	testkit.Must(t, writer.Set(ctx, "a", []byte("1")))
	brief, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	if err := writer.Flush(brief); !errors.Is(err, kv.ErrUnknown) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("flushed too briefly: %v", err)
	}
	testkit.Must(t, writer.Set(ctx, "b", []byte(strings.Repeat("x", 200))))
	if err := writer.Set(brief, "c", nil); !errors.Is(err, kv.ErrBusy) {
		t.Errorf("a full writer: %v", err)
	}
	failed := failures(t, writer, 2)
	close(resume)
	const want = `set "a": outcome unknown: context deadline exceeded (no answer from node n1)`
	if got := failed[0].Err.Error(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for i, key := range []string{"a", "b"} {
		if f := failed[i]; f.Key != key || f.Outcome != kv.OutcomeUnknown || !errors.Is(f.Err, kv.ErrUnknown) {
			t.Errorf("failed: %+v, want %s of unknown outcome", f, key)
		}
	}
	failures(t, writer, 2)
	if err := writer.Close(); !errors.Is(err, kv.ErrUnknown) {
		t.Errorf("closed: %v, want unknown", err)
	}
	err := writer.Set(ctx, "a", nil)
	if !errors.Is(err, client.ErrClosed) || !errors.Is(err, kv.ErrUnavailable) || err.Error() != "writer is closed" {
		t.Errorf("a closed writer: %v", err)
	}
}

// Writes that were not applied can be repeated from the error. They are not reported after a newer
// write of the same key, which they would replace.
func TestWriterReturnsWhatWasNotApplied(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	w, n, writer := writerOf(t, long, client.WriterConfig{})
	// Not a time-out: if it ends a request in transit, the outcome is unknown.
	n.refuses(wire.Verdict{Status: wire.StatusRefused, Code: kv.CodeAccessDenied})
	testkit.Must(t, writer.Set(ctx, "a", []byte("1")))
	testkit.Must(t, writer.Delete(ctx, "first"))
	failed := failures(t, writer, 2)
	refused := make(chan struct{})
	answered := sync.OnceFunc(func() { close(refused) })
	n.applies(func(method byte) {
		if method == wire.MethodParts {
			answered()
		}
	})
	testkit.Must(t, writer.Set(ctx, "b", []byte("old")))
	<-refused // it fails, but nothing reports it yet
	n.refuses(wire.Verdict{})
	for _, f := range failed {
		if f.Outcome != kv.OutcomeNotApplied {
			t.Errorf("%s: %v, want not applied", f.Key, f.Outcome)
		}
		if f.Delete {
			testkit.Must(t, writer.Delete(ctx, f.Key))
		} else {
			testkit.Must(t, writer.Set(ctx, f.Key, f.Value))
		}
	}
	testkit.Must(t, writer.Set(ctx, "b", []byte("new")))
	testkit.Must(t, writer.Close())
	a, _ := w.value("a")
	b, _ := w.value("b")
	if _, found := w.value("first"); found || string(a) != "1" || string(b) != "new" {
		t.Errorf("a is %q, b %q, first is there: %v", a, b, found)
	}
}

// Each goroutine learns that its write has failed, even if others have flushed in the meantime.
func TestWriterReportsFailuresToEveryFlush(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	_, n, writer := writerOf(t, long, client.WriterConfig{})
	defer writer.Close()
	n.refuses(wire.Verdict{Status: wire.StatusRefused, Code: kv.CodeAccessDenied})
	const writers = 50
	var queued, all sync.WaitGroup
	queued.Add(writers)
	for i := range writers {
		all.Go(func() {
			err := writer.Set(ctx, fmt.Sprint(i), nil)
			queued.Done()
			queued.Wait()
			if flushed := writer.Flush(ctx); err != nil || !errors.Is(flushed, kv.ErrAccessDenied) {
				t.Errorf("writer %d: Set: %v, Flush: %v, want access denied from Flush", i, err, flushed)
			}
		})
	}
	all.Wait()
	n.refuses(wire.Verdict{})
	for _, f := range failures(t, writer, writers) {
		testkit.Must(t, writer.Set(ctx, f.Key, f.Value))
	}
	testkit.Must(t, writer.Flush(ctx))
}
