package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// Clients with and without Through behave the same.
func eachWay(t *testing.T, test func(t *testing.T, w *fakeCluster, n *node, cfg client.Config)) {
	for _, through := range []bool{false, true} {
		name := map[bool]string{false: "direct", true: "through"}[through]
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newFakeCluster(t, "test")
			n := w.node("n1")
			w.form(n)
			cfg := w.config(n.addr)
			cfg.Through = through
			test(t, w, n, cfg)
		})
	}
}

func TestBatches(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, _ *node, cfg client.Config) {
		ctx := t.Context()
		cfg.Limits.BatchKeys = 4
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(ctx, "files"))
		b, err := c.Bucket(ctx, "files")
		testkit.Must(t, err)
		if b.Name() != "files" {
			t.Errorf("the bucket is called %q", b.Name())
		}
		testkit.Must(t, b.SetMany(ctx, []kv.Pair{{Key: "a", Value: []byte("1")}, {Key: "", Value: nil}, {Key: "a", Value: []byte("2")}}))
		pairs, err := b.GetMany(ctx, []string{"a", "none", "", "a"})
		testkit.Must(t, err)
		if len(pairs) != 4 || string(pairs[0].Value) != "2" || pairs[1] != nil || pairs[2].Key != "" || string(pairs[3].Value) != "2" {
			t.Errorf("got %v", pairs)
		}
		testkit.Must(t, b.Delete(ctx, "a"))
		if value, found, err := b.Get(ctx, "a"); value != nil || found || err != nil {
			t.Errorf("a deleted key: %q, %v, %v", value, found, err)
		}
		if there, err := b.Exists(ctx, "a"); there || err != nil {
			t.Errorf("a deleted key exists: %v, %v", there, err)
		}
		testkit.Must(t, b.Set(ctx, "b", []byte("3")))
		if value, found, err := b.Get(ctx, "b"); string(value) != "3" || !found || err != nil {
			t.Errorf("b is %q, %v, %v", value, found, err)
		}
		if there, err := b.Exists(ctx, "b"); !there || err != nil {
			t.Errorf("b exists: %v, %v", there, err)
		}
		testkit.Must(t, b.DeleteMany(ctx, []string{"b", "none"}))
		if _, err := b.GetMany(ctx, make([]string, 5)); !errors.Is(err, kv.ErrTooLarge) {
			t.Errorf("five keys: %v", err)
		}
	})
}

func TestBuckets(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, _ *node, cfg client.Config) {
		ctx := t.Context()
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(ctx, "one"))
		testkit.Must(t, c.CreateBucket(ctx, "two"))
		if err := c.CreateBucket(ctx, "two"); !errors.Is(err, kv.ErrExists) {
			t.Errorf("create it again: %v", err)
		}
		if err := c.DeleteBucket(ctx, "three"); !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("delete what is not there: %v", err)
		}
		if names, err := c.ListBuckets(ctx); err != nil || !slices.Equal(names, []string{"one", "two"}) {
			t.Errorf("buckets %q, %v", names, err)
		}
		if _, err := c.Bucket(ctx, "three"); !errors.Is(err, kv.ErrNoSuchStore) || !strings.Contains(err.Error(), "three") {
			t.Errorf("open what is not there: %v", err)
		}
		testkit.Must(t, c.DeleteBucket(ctx, "one"))
		if _, err := c.Bucket(ctx, "one"); !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("open what was deleted: %v", err)
		}
	})
}

// Increment, CompareAndSwap and listings.
func TestAtomics(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, _ *node, cfg client.Config) {
		ctx := t.Context()
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(ctx, "files"))
		b, err := c.Bucket(ctx, "files")
		testkit.Must(t, err)
		for _, want := range []int64{7, 14} {
			if n, err := b.Increment(ctx, "n", 7); n != want || err != nil {
				t.Errorf("the sum is %d, %v, want %d", n, err, want)
			}
		}
		if _, version, found, err := b.GetVersion(ctx, "v"); version != 0 || found || err != nil {
			t.Errorf("a missing key has version %d, %v, %v", version, found, err)
		}
		first, err := b.CompareAndSwap(ctx, "v", 0, []byte("1"))
		testkit.Must(t, err)
		second, err := b.CompareAndSwap(ctx, "v", first, []byte("2"))
		testkit.Must(t, err)
		var batch *kv.BatchError
		if _, err = b.CompareAndSwap(ctx, "v", first, []byte("3")); !errors.Is(err, kv.ErrConflict) || !errors.As(err, &batch) || batch.Outcomes[0] != kv.OutcomeNotApplied {
			t.Errorf("swap of an old version: %v", err)
		}
		if value, version, found, err := b.GetVersion(ctx, "v"); string(value) != "2" || version != second || !found || err != nil {
			t.Errorf("v is %q of %d, %v, %v", value, version, found, err)
		}
		testkit.Must(t, b.SetMany(ctx, []kv.Pair{{Key: "a"}, {Key: "b"}, {Key: ""}}))
		keys, next, err := b.ListKeys(ctx, 0)
		slices.Sort(keys)
		if !slices.Equal(keys, []string{"", "a", "b", "n", "v"}) || next != 0 || err != nil {
			t.Errorf("keys %q, next %d, %v", keys, next, err)
		}
	})
}

// Retry applies a write of unknown outcome once, with and without Through.
func TestRetry(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		ctx := t.Context()
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(ctx, "files"))
		b, err := c.Bucket(ctx, "files")
		testkit.Must(t, err)
		if sum, err := b.Increment(ctx, "n", 1); sum != 1 || err != nil {
			t.Fatalf("the sum is %d, %v", sum, err)
		}
		resume := make(chan struct{})
		brief, cancel := context.WithCancel(ctx)
		defer cancel()
		n.hangs(func(method byte) {
			if method == wire.MethodParts || method == wire.MethodBatch {
				cancel()
			}
			<-resume
		})
		_, failed := b.Increment(brief, "n", 1)
		if !errors.Is(failed, kv.ErrUnknown) {
			t.Fatalf("without an answer: %v", failed)
		}
		close(resume)
		if sum, err := c.Retry(ctx, failed); sum != 2 || err != nil {
			t.Errorf("retried: the sum is %d, %v, want 2", sum, err)
		}
		if sum, err := b.Increment(ctx, "n", 1); sum != 3 || err != nil {
			t.Errorf("the sum is %d, %v, want 3", sum, err)
		}
		if _, err := c.Retry(ctx, failed); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("retried again: %v", err)
		}
		// A loop around Retry ends, and none of its errors says that the write was not applied.
		for _, unknown := range []bool{true, false} {
			_, failed = c.Retry(ctx, failed)
			batch, ok := errors.AsType[*kv.BatchError](failed)
			if !ok || batch.Outcomes[0] != kv.OutcomeUnknown || errors.Is(failed, kv.ErrUnknown) != unknown {
				t.Errorf("got %v, want an unknown outcome, and ErrUnknown: %t", failed, unknown)
			}
		}
	})
}

// A write that waits for an answer delays no others, however many follow.
func TestWritesPassOneThatWaits(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		ctx := t.Context()
		c := w.open(cfg)
		testkit.Must(t, c.CreateBucket(ctx, "files"))
		b, err := c.Bucket(ctx, "files")
		testkit.Must(t, err)
		testkit.Must(t, b.Set(ctx, "other", nil))
		waits, resume := make(chan struct{}), make(chan struct{})
		arrived := sync.OnceFunc(func() { close(waits) })
		n.holds("that waits", func() { // also when the client sends it again
			arrived()
			<-resume
		})
		ended := make(chan error, 1)
		go func() { ended <- b.Set(ctx, "that waits", nil) }()
		<-waits
		for range codec.MaxOpenCalls + 1 {
			testkit.Must(t, b.Set(ctx, "other", nil))
		}
		if len(ended) > 0 {
			t.Error("the others have waited for it")
		}
		close(resume)
		testkit.Must(t, <-ended)
	})
}

// Nodes succeeds although most addresses do not answer: those that do have no newer
// map.
func TestNodesWhileMostAreAway(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	c := w.open(w.config(silence(t), silence(t), n.addr))
	if m, err := c.Nodes(t.Context()); err != nil || len(m.Nodes) != 1 {
		t.Errorf("the map is %+v, %v", m, err)
	}
}

// Membership changes go to the meta group's leader and hash requests to the node
// itself, with and without Through.
func TestNodes(t *testing.T) {
	t.Parallel()
	eachWay(t, func(t *testing.T, w *fakeCluster, n *node, cfg client.Config) {
		ctx := t.Context()
		c := w.open(cfg)
		m, err := c.Nodes(ctx)
		if err != nil || len(m.Nodes) != 1 || m.Nodes[0].ID != "n1" || len(m.Groups) != 2 {
			t.Fatalf("the map is %+v, %v", m, err)
		}
		w.mu.Lock()
		w.m = w.m.WithAddr("n1", n.addr)
		w.mu.Unlock()
		if again, err := c.Nodes(ctx); err != nil || again.Epoch != m.Epoch+1 {
			t.Errorf("the map is of epoch %d, %v, want %d", again.Epoch, err, m.Epoch+1)
		}
		testkit.Must(t, c.AddNode(ctx, "h:1"))
		testkit.Must(t, c.RemoveNode(ctx, "n2"))
		testkit.Must(t, c.ReplaceNode(ctx, "n3", "h:3"))
		if err := c.RemoveNode(ctx, "stranger"); !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), "no node stranger") {
			t.Errorf("a stranger: %v", err)
		}
		if err := c.AddNode(ctx, ""); !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("no address: %v", err)
		}
		want := []wire.NodeRequest{
			{Op: wire.NodeAdd, Addr: "h:1"}, {Op: wire.NodeRemove, Node: "n2"},
			{Op: wire.NodeReplace, Node: "n3", Addr: "h:3"}, {Op: wire.NodeRemove, Node: "stranger"},
		}
		w.mu.Lock()
		got := slices.Clone(w.changes)
		w.mu.Unlock()
		if !slices.Equal(got, want) {
			t.Errorf("asked for %+v, want %+v", got, want)
		}
		if index, term, hash, rows, err := c.Hash(ctx, "n1", 2); index != 1 || term != 2 || hash != 3 || rows != 2 || err != nil {
			t.Errorf("hash %d, %d, %d, %d, %v", index, term, hash, rows, err)
		}
		if _, _, _, _, err := c.Hash(ctx, "n9", 2); !errors.Is(err, kv.ErrUnavailable) {
			t.Errorf("the hash of nobody: %v", err)
		}
	})
}

// Status returns the other nodes if one is dead, and an error for one with an invalid
// answer.
func TestStatus(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n1, n3 := w.node("n1"), w.node("n3")
	dead, mad := &node{name: "n2", addr: silence(t)}, w.node("n4")
	mad.status = []byte("no JSON")
	w.form(n1, dead, n3, mad)
	c := w.open(w.config(n1.addr))
	var all []client.Status
	for began := time.Now(); ; { // a busy machine may need several attempts to connect
		var err error
		all, err = c.Status(t.Context())
		testkit.Must(t, err)
		if len(all) != 4 {
			t.Fatalf("%d nodes, want 4", len(all))
		}
		late := errors.Join(all[0].Err, all[2].Err, all[3].Err)
		if !errors.Is(late, context.DeadlineExceeded) && !errors.Is(late, transport.ErrNotSent) || time.Since(began) > long {
			break
		}
	}
	for i, n := range []*node{n1, dead, n3, mad} {
		s := all[i]
		fails := n == dead || n == mad
		if string(s.Node) != n.name || s.Addr != n.addr || (s.Status == nil) != fails || (s.Err != nil) != fails {
			t.Errorf("node %s is %+v", n.name, s)
		}
		if s.Status != nil && (s.Status.Node != s.Node || s.Status.State != "serving") {
			t.Errorf("node %s says %+v", n.name, s.Status)
		}
	}
}
