package client_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

// reloader replaces the bucket of a test. All values of one load are its number, beginning with 1.
type reloader struct {
	t     *testing.T
	admin *client.Client
	c     *client.Client // the client under test
	keys  []string
	loads int

	noop.Tracer
	hook atomic.Pointer[func(op string)] // runs before each batch of c
}

func newReloader(t *testing.T, cfg client.Config, through bool, keys int) *reloader {
	r := &reloader{t: t}
	cfg.Timeout = long
	r.admin = must(client.Open(t.Context(), cfg))
	cfg.Through, cfg.Tracer = through, r
	cfg.Limits.BatchKeys = 100
	r.c = must(client.Open(t.Context(), cfg))
	t.Cleanup(func() {
		for _, name := range []string{t.Name(), r.keptName()} {
			r.admin.DeleteBucket(context.Background(), name)
		}
		testkit.Must(t, errors.Join(r.admin.Close(), r.c.Close()))
	})
	for i := range keys {
		r.keys = append(r.keys, fmt.Sprintf("k%04d", i))
	}
	r.load(t.Name())
	return r
}

// withReloader runs a test on the real node, with and without Config.Through.
func withReloader(t *testing.T, keys int, test func(t *testing.T, r *reloader)) {
	bothWays(t, func(t *testing.T, through bool) { test(t, newReloader(t, must(client.LoadConfig("")), through, keys)) })
}

func (r *reloader) keptName() string { return r.t.Name() + ".old" }

func (r *reloader) open() *client.Bucket { return must(r.c.Bucket(r.t.Context(), r.t.Name())) }

func (r *reloader) pairs(value string) (all []kv.Pair) {
	for _, key := range r.keys {
		all = append(all, kv.Pair{Key: key, Value: []byte(value)})
	}
	return all
}

func (r *reloader) load(name string) {
	r.loads++
	b := must(r.admin.EnsureBucket(r.t.Context(), name, kv.BucketOptions{Ordered: true}))
	expectError(r.t, "load", b.SetBulk(r.t.Context(), r.pairs(fmt.Sprint(r.loads))), nil)
}

// replace keeps the old contents, so that tests can see what was written to them.
func (r *reloader) replace() {
	next := r.t.Name() + ".new"
	r.load(next)
	expectError(r.t, "replace", r.admin.ReplaceBucket(r.t.Context(), r.t.Name(), next, kv.ReplaceOptions{KeepAs: r.keptName(), MinPairs: "1"}), nil)
}

// beforeSecond runs f before the second batch of an operation.
func (r *reloader) beforeSecond(op string, f func()) {
	var batches atomic.Int32
	r.hook.Store(new(func(started string) {
		if started == op && batches.Add(1) == 2 {
			f()
		}
	}))
}

func (r *reloader) Start(ctx context.Context, name string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	if hook := r.hook.Load(); hook != nil {
		(*hook)(name)
	}
	return r.Tracer.Start(ctx, name)
}

// count returns how many pairs of the old and the new contents have a value.
func (r *reloader) count(value string) (oldAndNew [2]int) {
	for i, name := range []string{r.keptName(), r.t.Name()} {
		for _, p := range collect(r.t, must(r.admin.Bucket(r.t.Context(), name)).Pairs(r.t.Context(), "")) {
			if string(p.Value) == value {
				oldAndNew[i]++
			}
		}
	}
	return oldAndNew
}

func expectError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func expectEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// errorOf returns the last result of a call.
func errorOf(results ...any) error {
	err, _ := results[len(results)-1].(error)
	return err
}

func TestEveryCallRebinds(t *testing.T) {
	withReloader(t, 10, func(t *testing.T, r *reloader) {
		var opened []*client.Bucket
		for range 40 {
			opened = append(opened, r.open())
		}
		stale := func() (b *client.Bucket) {
			b, opened = opened[0], opened[1:]
			return b
		}
		r.replace()
		ctx, key := t.Context(), r.keys[0]
		for i, value := range [][]byte{
			must(stale().GetMany(ctx, r.keys))[0].Value,
			must(stale().Reading(kv.Stale).GetMany(ctx, r.keys))[0].Value,
			must(stale().GetBulk(ctx, r.keys))[0].Value,
			must(stale().Items(ctx, r.keys))[0].Value,
			collect(t, stale().Pairs(ctx, ""))[9].Value,
			collect(t, stale().SortedPairs(ctx, ""))[9].Value,
			collect(t, stale().RangePairs(ctx, kv.Range{}))[9].Value,
		} {
			expectEqual(t, fmt.Sprint("read ", i), string(value), "2")
		}
		for i, n := range []int{
			len(collect(t, stale().Keys(ctx, ""))),
			len(collect(t, stale().SortedKeys(ctx, ""))),
			len(collect(t, stale().RangeKeys(ctx, kv.Range{}))),
			must(stale().Count(ctx, "")),
			must(stale().CountRange(ctx, kv.Range{})),
			must(stale().DeletePrefix(ctx, "k")),
		} {
			expectEqual(t, fmt.Sprint("count ", i), n, 10)
		}
		five, large := []byte("5"), strings.Repeat("x", 600<<10)
		for i, err := range []error{
			errorOf(stale().GetVersion(ctx, key)),
			errorOf(stale().GetManyAge(ctx, r.keys)),
			errorOf(stale().Exists(ctx, key)),
			errorOf(stale().Ordered(ctx)),
			errorOf(stale().ListKeys(ctx, 0)),
			stale().Delete(ctx, key),
			stale().DeleteBulk(ctx, r.keys),
			stale().SetBulk(ctx, r.pairs("5")),
			stale().Set(ctx, "large", []byte(large)),
			stale().Expiring(time.Hour).Set(ctx, "a", five),
			errorOf(stale().Increment(ctx, "b", 5)),
			errorOf(stale().CompareAndSwap(ctx, "c", 0, five)),
			errorOf(stale().Expiring(time.Hour).CompareAndSwap(ctx, "d", 0, five)),
			errorOf(stale().Change(ctx, kv.Change{Key: "e", Do: kv.ChangeSet, Value: five})),
			stale().ChangeMany(ctx, []kv.Change{{Key: "f", Do: kv.ChangeSet, Value: five}}),
			must(stale().CompareAndSwapMany(ctx, []kv.Swap{{Key: "g", Value: five}}))[0].Err,
			must(stale().IncrementMany(ctx, []kv.Increment{{Key: "h", Delta: 5}}))[0].Err,
			stale().Update(ctx, "i", func([]byte, bool) ([]byte, error) { return five, nil }),
		} {
			expectError(t, fmt.Sprint("call ", i), err, nil)
		}
		expectEqual(t, "written pairs", r.count("5"), [2]int{0, 19})
		expectEqual(t, "large values", r.count(large), [2]int{0, 1})
		expectEqual(t, "old pairs", r.count("1"), [2]int{10, 0})
	})
}

func TestOnlyReplacementsRebind(t *testing.T) {
	withReloader(t, 1, func(t *testing.T, r *reloader) {
		ctx, renamed := t.Context(), r.open()
		testkit.Must(t, r.admin.RenameBucket(ctx, t.Name(), r.keptName()))
		r.load(t.Name())
		expectError(t, "renamed", renamed.Set(ctx, "a", nil), kv.ErrNoSuchStore)

		b := r.open()
		pinned := b.Pinned()
		testkit.Must(t, r.admin.ReplaceBucket(ctx, t.Name(), r.keptName(), kv.ReplaceOptions{}))
		expectEqual(t, "replaced", string(must(b.GetMany(ctx, r.keys))[0].Value), "1")
		expectError(t, "a pinned read", errorOf(pinned.GetBulk(ctx, r.keys)), client.ErrBucketReplaced)
		results, _ := pinned.IncrementMany(ctx, []kv.Increment{{Key: "a", Delta: 1}})
		expectError(t, "a pinned write", results[0].Err, client.ErrBucketReplaced)
		_, before := renamed.ID()
		_, after := b.ID()
		expectEqual(t, "the ID of the same contents", after, before)

		testkit.Must(t, r.admin.DeleteBucket(ctx, t.Name()))
		r.load(t.Name())
		testkit.Await(t, "the deleted bucket to fail", func() bool { return errors.Is(b.Set(ctx, "a", nil), kv.ErrNoSuchStore) })
	})
}

func TestReversingARenameHealsOpenBuckets(t *testing.T) {
	withReloader(t, 1, func(t *testing.T, r *reloader) {
		r.replace()
		ctx, b, idle := t.Context(), r.open(), r.open()
		token := pullWatch(t, b, "").expectReset("2")
		testkit.Must(t, r.admin.RenameBucket(ctx, t.Name(), t.Name()+".wrong"))
		expectError(t, "renamed", errorOf(b.Get(ctx, "a")), kv.ErrNoSuchStore)
		keys := r.keys
		r.keys = strings.Fields("a b c d e f g h i j k l m n o p")
		var cursors []uint64
		for _, key := range r.keys {
			cursors = append(cursors, b.Cursor(key))
		}
		testkit.Must(t, r.admin.RenameBucket(ctx, t.Name()+".wrong", t.Name()))
		expectEqual(t, "reversed", string(must(b.GetMany(ctx, keys))[0].Value), "2")
		pullWatch(t, b, token).expectReset("2")
		testkit.Must(t, b.SetMany(ctx, r.pairs("x")))
		for i, cursor := range cursors {
			expectEqual(t, "the key at an earlier cursor", collect(t, b.Pages(ctx, "", cursor))[0].Keys[0], r.keys[i])
		}

		r.replace()
		for _, b := range []*client.Bucket{b, idle} {
			expectEqual(t, "replaced afterwards", string(must(b.GetMany(ctx, r.keys))[0].Value), "3")
		}
	})
}

func TestBulkCallsDoNotMix(t *testing.T) {
	withReloader(t, 250, func(t *testing.T, r *reloader) {
		ctx, b := t.Context(), r.open()
		r.beforeSecond("get-many", r.replace)
		pairs := must(b.GetBulk(ctx, r.keys))
		if len(pairs) != 250 || slices.ContainsFunc(pairs, func(p *kv.Pair) bool { return string(p.Value) != "2" }) {
			t.Errorf("got %d pairs, beginning with %s, want all of the second load", len(pairs), pairs[0])
		}
		r.beforeSecond("set-many", r.replace)
		err := b.SetBulk(ctx, r.pairs("x"))
		expectError(t, "SetBulk", err, client.ErrBucketReplaced)
		expectEqual(t, "not applied", len(kv.NotApplied(err, r.keys)), 150)
		expectEqual(t, "written pairs", r.count("x"), [2]int{100, 0})

		r.beforeSecond("delete-many", r.replace)
		expectError(t, "DeletePrefix", errorOf(b.DeletePrefix(ctx, "k")), client.ErrBucketReplaced)
		expectEqual(t, "new pairs", r.count("4"), [2]int{0, 250})
	})
}

func TestOldVersionsConflict(t *testing.T) {
	withReloader(t, 1, func(t *testing.T, r *reloader) {
		ctx, b := t.Context(), r.open()
		old := must(b.Items(ctx, r.keys))[0]
		r.replace()
		expectError(t, "an old version", errorOf(b.CompareAndSwap(ctx, r.keys[0], old.Version, nil)), kv.ErrConflict)
		testkit.Must(t, b.Update(ctx, r.keys[0], func(value []byte, found bool) ([]byte, error) {
			if r.loads == 2 {
				r.replace()
			}
			return appendX(value, found)
		}))
		expectEqual(t, "updated pairs", r.count("3x"), [2]int{0, 1})
	})
}

func TestListingsDoNotMix(t *testing.T) {
	withReloader(t, 250, func(t *testing.T, r *reloader) {
		ctx, b := t.Context(), r.open()
		for _, listing := range []iter.Seq2[kv.Pair, error]{b.Pairs(ctx, ""), b.SortedPairs(ctx, ""), b.RangePairs(ctx, kv.Range{})} {
			load := r.loads
			var last error
			for p, err := range listing {
				last = err
				if err == nil {
					expectEqual(t, p.Key, string(p.Value), fmt.Sprint(load))
				}
				if r.loads == load {
					r.replace()
					must(b.Exists(ctx, "a")) // moves the shared handle
				}
			}
			expectError(t, "the end", last, client.ErrBucketReplaced)
		}
	})
}

func TestCursorsBelongToTheirContents(t *testing.T) {
	withReloader(t, 1500, func(t *testing.T, r *reloader) {
		ctx := t.Context()
		for range 2 { // the first old cursor has no tag
			b, idle := r.open(), r.open()
			_, old, err := b.ListKeys(ctx, 0)
			testkit.Must(t, err)
			r.replace()
			for range 2 { // before and after the handle has moved
				expectError(t, "an old cursor", errorOf(b.ListKeys(ctx, old)), client.ErrBucketReplaced)
			}
			for _, err := range b.Pages(ctx, "", old) {
				expectError(t, "pages from an old cursor", err, client.ErrBucketReplaced)
			}
			keys, next, err := b.ListKeys(ctx, 0)
			testkit.Must(t, err)
			for _, p := range collect(t, idle.Pages(ctx, "", next)) {
				keys = append(keys, p.Keys...)
			}
			expectEqual(t, "the key at its cursor", collect(t, b.Pages(ctx, "", b.Cursor(keys[5])))[0].Keys[0], keys[5])
			slices.Sort(keys)
			expectEqual(t, "each key is listed once", slices.Equal(keys, r.keys), true)
		}
	})
}

func TestRetryStaysWithItsContents(t *testing.T) {
	cluster := kvtest.StartCluster(t, kvtest.Config{Nodes: 1})
	bothWays(t, func(t *testing.T, through bool) {
		r := newReloader(t, cluster.ClientConfig(), through, 50)
		ctx, b := t.Context(), r.open()
		cluster.LoseNextAnswer()
		applied := b.Set(ctx, "a", []byte("x"))
		cluster.LoseNextRequest()
		lost := b.Set(ctx, "b", []byte("x"))
		r.replace()
		expectError(t, "a lost answer", errorOf(r.c.Retry(ctx, applied)), nil)
		expectError(t, "a lost request", errorOf(r.c.Retry(ctx, lost)), client.ErrBucketReplaced)
		expectEqual(t, "written pairs", r.count("x"), [2]int{1, 0})

		// One shard applies its part of a Writer's batch, and the other gets its part after the switch.
		cluster.LoseNextRequest(r.keys[0])
		r.beforeSecond("set-many", r.replace)
		w := b.NewWriter(client.WriterConfig{Delay: time.Hour})
		for _, key := range r.keys {
			testkit.Must(t, w.Set(ctx, key, []byte("y")))
		}
		testkit.Must(t, w.Close())
		if n := r.count("y"); n[0] == 0 || n[1] == 0 || n[0]+n[1] != 50 {
			t.Errorf("the old and the new contents have %v of the writes, want a part of 50 each", n)
		}
	})
}
