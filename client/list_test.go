package client_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// serveList serves a list with a filter.
func (n *node) serveList(ctx context.Context, request []byte) ([]byte, error) {
	r, err := wire.DecodeFilteredRequest(request)
	if err != nil {
		return nil, err
	}
	if r.Method == wire.MethodBatch {
		answer, err := n.coord.ServeFiltered(ctx, n.coord.Reader, r)
		return wire.AppendAge(0, answer), err
	}
	q, err := wire.DecodeRequest(r.Inner)
	if err != nil {
		return nil, err
	}
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	keys := n.cluster.list(q.Bucket, q.Parts[0].Shard, q.Parts[0].Cursor)
	page := coordinator.Page{Keys: slices.DeleteFunc(keys, func(key string) bool { return !strings.HasPrefix(key, r.Filter.Prefix) })}
	if r.Filter.Count {
		page.Keys, page.Count = nil, len(page.Keys)
	}
	a := wire.NewAnswer(nil, nil, 1)
	a.OpenPart(&wire.PartAnswer{Shard: q.Parts[0].Shard, Leader: "n1"})
	a.Page(&page, r.Filter)
	a.ClosePart()
	return wire.AppendAge(0, a.Bytes()), nil
}

// collect returns what an iterator yields.
func collect[T any](t *testing.T, all iter.Seq2[T, error]) (got []T) {
	t.Helper()
	for one, err := range all {
		testkit.Must(t, err)
		got = append(got, one)
	}
	return got
}

// Keys and pairs with a prefix, in both orders.
func TestPrefixes(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		ctx := t.Context()
		cfg.Limits.BatchKeys = 700 // fewer than a page has
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(ctx, "files"))
		b, err := c.Bucket(ctx, "files")
		testkit.Must(t, err)
		writer := b.NewWriter(client.WriterConfig{})
		var some []string
		for i := range 3000 {
			testkit.Must(t, writer.Set(ctx, fmt.Sprintf("other/%d", i), []byte("x")))
			if i%30 == 0 {
				some = append(some, fmt.Sprintf("some/%04d", i))
				testkit.Must(t, writer.Set(ctx, some[i/30], []byte(some[i/30])))
			}
		}
		testkit.Must(t, writer.Close())
		keys := collect(t, b.Keys(ctx, "some/"))
		slices.Sort(keys)
		if !slices.Equal(keys, some) {
			t.Errorf("got %d keys, want %d", len(keys), len(some))
		}
		if keys := collect(t, b.SortedKeys(ctx, "some/")); !slices.Equal(keys, some) {
			t.Errorf("got %q sorted", keys)
		}
		if pairs := collect(t, b.SortedPairs(ctx, "")); len(pairs) != 3100 || pairs[3000].Key != some[0] || string(pairs[3099].Value) != some[99] {
			t.Errorf("got %d pairs", len(pairs))
		}
		for prefix, want := range map[string]int{"": 3100, "some/": 100, "other/1": 1111, "none": 0} {
			if got, err := b.Count(ctx, prefix); got != want || err != nil {
				t.Errorf("counted %d of %q, %v, want %d", got, prefix, err, want)
			}
		}
		for range b.Pairs(ctx, "other/") { // the caller may stop early
			break
		}
		var paged []string
		for cursor, more := uint64(0), true; more; more = cursor != 0 { // each time from where the first page ended
			for page, err := range b.Pages(ctx, "other/", cursor) {
				testkit.Must(t, err)
				paged, cursor = append(paged, page.Keys...), page.Next
				break
			}
		}
		slices.Sort(paged)
		if len(slices.Compact(paged)) != 3000 {
			t.Errorf("got %d keys in pages, want 3000", len(paged))
		}
		if n, err := b.DeletePrefix(ctx, "other/"); n != 3000 || err != nil {
			t.Errorf("deleted %d, %v", n, err)
		}
		if _, err := b.DeletePrefix(ctx, ""); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("the empty prefix: %v", err)
		}
		if _, err := b.DeleteRange(ctx, kv.Range{}); !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), "DeleteBucket") {
			t.Errorf("the range of all keys: %v", err)
		}
		if keys := collect(t, b.SortedKeys(ctx, "")); !slices.Equal(keys, some) {
			t.Errorf("left are %q", keys)
		}
	})
}

// An interrupted iterator yields an error.
func TestListingsEndWithTheirContext(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	c := w.open(w.config(n.addr))
	testkit.Must(t, c.CreateBucket(t.Context(), "files"))
	b, err := c.Bucket(t.Context(), "files")
	testkit.Must(t, err)
	testkit.Must(t, b.Set(t.Context(), "a", nil))
	interrupted := errors.New("interrupted")
	ctx, stop := context.WithCancelCause(t.Context())
	n.hangs(func(method byte) {
		if method == wire.MethodList {
			stop(interrupted)
			<-t.Context().Done() // an answer could arrive before the caller notices
		}
	})
	var failed error
	for _, err := range b.Keys(ctx, "a") {
		failed = err
	}
	if !errors.Is(failed, interrupted) || !errors.Is(failed, kv.ErrUnavailable) {
		t.Errorf("got %v", failed)
	}
}

// Every method fails with ErrClosed after Close, at once.
func TestClosedClients(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		ctx, done := context.WithTimeout(t.Context(), time.Minute)
		defer done()
		c, err := client.Open(ctx, cfg)
		testkit.Must(t, err)
		testkit.Must(t, c.CreateBucket(ctx, "files"))
		b, err := c.Bucket(ctx, "files")
		testkit.Must(t, err)
		resume := make(chan struct{})
		n.hangs(func(byte) { <-resume })
		unknown, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		failed := b.Set(unknown, "a", nil)
		late := b.NewWriter(client.WriterConfig{Delay: time.Hour})
		testkit.Must(t, c.Close())
		close(resume)
		first := func(all iter.Seq2[string, error]) (err error) {
			for _, err = range all {
				break
			}
			return err
		}
		for name, call := range map[string]func() error{
			"CreateBucket": func() error { return c.CreateBucket(ctx, "b") },
			"DeleteBucket": func() error { return c.DeleteBucket(ctx, "files") },
			"ListBuckets": func() error {
				_, err := c.ListBuckets(ctx)
				return err
			},
			"Bucket": func() error {
				_, err := c.Bucket(ctx, "files")
				return err
			},
			"Retry": func() error {
				_, err := c.Retry(ctx, failed)
				return err
			},
			"Status": func() error {
				_, err := c.Status(ctx)
				return err
			},
			"Nodes": func() error {
				_, err := c.Nodes(ctx)
				return err
			},
			"AddNode":     func() error { return c.AddNode(ctx, n.addr) },
			"RemoveNode":  func() error { return c.RemoveNode(ctx, "n1") },
			"ReplaceNode": func() error { return c.ReplaceNode(ctx, "n1", n.addr) },
			"Hash": func() error {
				_, _, _, _, err := c.Hash(ctx, "n1", 1)
				return err
			},
			"Renew": c.RenewCertificates,
			"Get": func() error {
				_, _, err := b.Get(ctx, "a")
				return err
			},
			"GetVersion": func() error {
				_, _, _, err := b.GetVersion(ctx, "a")
				return err
			},
			"Set":    func() error { return b.Set(ctx, "a", nil) },
			"Delete": func() error { return b.Delete(ctx, "a") },
			"Increment": func() error {
				_, err := b.Increment(ctx, "a", 1)
				return err
			},
			"CompareAndSwap": func() error {
				_, err := b.CompareAndSwap(ctx, "a", 0, nil)
				return err
			},
			"Exists": func() error {
				_, err := b.Exists(ctx, "a")
				return err
			},
			"GetMany": func() error {
				_, err := b.GetMany(ctx, nil)
				return err
			},
			"GetManyAge": func() error {
				_, _, err := b.GetManyAge(ctx, nil)
				return err
			},
			"SetMany":    func() error { return b.SetMany(ctx, nil) },
			"DeleteMany": func() error { return b.DeleteMany(ctx, nil) },
			"ListKeys": func() error {
				_, _, err := b.ListKeys(ctx, 0)
				return err
			},
			"Keys":       func() error { return first(b.Keys(ctx, "")) },
			"SortedKeys": func() error { return first(b.SortedKeys(ctx, "a")) },
			"Count": func() error {
				_, err := b.Count(ctx, "")
				return err
			},
			"DeletePrefix": func() error {
				_, err := b.DeletePrefix(ctx, "a")
				return err
			},
			"Set of an open Writer": func() error { return late.Set(ctx, "a", nil) },
			"Writer.Set": func() error {
				w := b.NewWriter(client.WriterConfig{})
				testkit.Must(t, w.Close())
				return w.Set(ctx, "a", nil)
			},
		} {
			if err := call(); !errors.Is(err, client.ErrClosed) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if ctx.Err() != nil {
			t.Error("a call waited until its context ended")
		}
	})
}

// read implements coordinator.Config.Read.
func (n *node) read(ctx context.Context, q *wire.Request, into *wire.Answer) (answer []byte, age time.Duration, err error) {
	if q.Filter.IsZero() {
		answer, err = n.serveParts(ctx, q.Append(nil))
	} else {
		r := wire.FilteredRequest{Level: q.Level, Method: wire.MethodParts, Filter: q.Filter, Inner: q.Append(nil)}
		if answer, err = n.serveList(ctx, r.Append(nil)); err == nil {
			age, answer, err = wire.DecodeAge(answer)
		}
	}
	if err != nil {
		return nil, 0, err
	}
	return answer, age, into.Decode(answer)
}
