package loads

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/reload"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// writers change a bucket until they are stopped, and know what it must then contain.
type writers struct {
	t    *testing.T
	b    *client.Bucket
	stop chan struct{}
	all  sync.WaitGroup

	mu    sync.Mutex // guards the fields below
	want  map[string]string
	steps int
}

const oldKeys = 5000

// startWriters fills the bucket "db". Each writer then has its own keys, and overwrites or deletes its share of the old ones.
func startWriters(t *testing.T, c *client.Client) *writers {
	b, err := c.EnsureBucket(t.Context(), "db", kv.BucketOptions{HashTags: true})
	testkit.Must(t, err)
	w := &writers{t: t, b: b, stop: make(chan struct{}), want: make(map[string]string)}
	var pairs []kv.Pair
	for i := range oldKeys {
		pairs = append(pairs, kv.Pair{Key: fmt.Sprint("old", i), Value: []byte("0")})
		w.want[pairs[i].Key] = "0"
	}
	testkit.Must(t, b.SetBulk(t.Context(), pairs))
	for id, step := range []func(context.Context, int) error{w.set, w.delete, w.increment, w.incrementMany} {
		w.all.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-w.stop:
					return
				default:
				}
				if err := step(t.Context(), i); err != nil {
					t.Errorf("step %d of writer %d: %v", i, id, err)
					return
				}
			}
		})
	}
	t.Cleanup(w.end)
	return w
}

// note records the result of a write. An empty value stands for a deletion.
func (w *writers) note(key, value string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps++
	w.want[key] = value
	if value == "" {
		delete(w.want, key)
	}
}

func (w *writers) set(ctx context.Context, i int) error {
	for _, key := range []string{fmt.Sprint("new", i), fmt.Sprint("old", 2*i%oldKeys)} {
		if err := w.b.Set(ctx, key, fmt.Append(nil, i)); err != nil {
			return err
		}
		w.note(key, strconv.Itoa(i))
	}
	return nil
}

func (w *writers) delete(ctx context.Context, i int) error {
	key := fmt.Sprint("old", (2*i+1)%oldKeys)
	if i >= oldKeys/2 { // all of them are gone
		if err := w.b.Set(ctx, key, []byte("again")); err != nil {
			return err
		}
	}
	w.note(key, "")
	return w.b.Delete(ctx, key)
}

func (w *writers) increment(ctx context.Context, i int) error {
	w.note("counter", strconv.Itoa(i+1))
	sum, err := w.b.Increment(ctx, "counter", 1)
	if err == nil && sum != int64(i+1) {
		return fmt.Errorf("got the sum %d, want %d", sum, i+1)
	}
	return err
}

// incrementMany writes to all shards at once, so a hold may catch it halfway.
func (w *writers) incrementMany(ctx context.Context, i int) error {
	var batch []kv.Increment
	for n := range 32 {
		batch = append(batch, kv.Increment{Key: fmt.Sprint("counter", n), Delta: 1})
		w.note(batch[n].Key, strconv.Itoa(i+1))
	}
	for {
		_, err := w.b.IncrementMany(ctx, batch)
		if !errors.Is(err, kv.ErrBusy) {
			return err
		}
		batch = kv.NotApplied(err, batch)
	}
}

// advance waits for further writes.
func (w *writers) advance() {
	steps := func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.steps
	}
	before := steps()
	testkit.Await(w.t, "the writers continue", func() bool { return w.t.Failed() || steps() > before+200 })
}

func (w *writers) end() {
	select {
	case <-w.stop:
	default:
		close(w.stop)
	}
	w.all.Wait()
}

// check stops the writers, and compares the bucket with what they have written.
func (w *writers) check() {
	w.advance()
	w.end()
	got := make(map[string]string)
	for p, err := range w.b.Pairs(w.t.Context(), "") {
		testkit.Must(w.t, err)
		got[p.Key] = string(p.Value)
	}
	if maps.Equal(got, w.want) {
		return
	}
	want := maps.Clone(w.want)
	maps.DeleteFunc(want, func(key, value string) bool { return got[key] == value })
	maps.DeleteFunc(got, func(key, value string) bool { return w.want[key] == value })
	w.t.Errorf("where they differ, got %v, want %v", got, want)
}

func wantOnly(t *testing.T, c *client.Client, want kv.BucketOptions) {
	t.Helper()
	if info, err := c.BucketInfo(t.Context(), "db"); err != nil || info.BucketOptions != want {
		t.Errorf("got the options %+v, %v, want %+v", info, err, want)
	}
	if names, err := c.ListBuckets(t.Context()); err != nil || len(names) != 1 {
		t.Errorf("got the buckets %q, %v, want no load", names, err)
	}
}

// duringCopy returns a Config that calls do when the first copy is complete, before any catching up.
func duringCopy(do func()) transfer.Config {
	var once sync.Once
	return transfer.Config{Watch: func(func() transfer.Progress) func() { return func() { once.Do(do) } }}
}

func TestAConversionLosesNoWrite(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		nodes := testcluster.New(t, cluster.Open, 3, func(_ int, cfg *cluster.Config) { cfg.Shards = 6 })
		nodes.StartAll()
		cfg := nodes.ClientConfig(0, 1, 2)
		cfg.Timeout = testkit.Limit
		c, ctx := nodes.Client(cfg), t.Context()
		w := startWriters(t, nodes.Client(cfg))
		for round, meanwhile := range []func(){
			func() {},
			func() {},
			func() {
				_, err := c.SplitShard(ctx, 1)
				testkit.Must(t, err)
			},
			func() { nodes.Stop(0) }, // the leader
		} {
			oneSlot := round%2 == 0
			done, err := Convert(ctx, c, duringCopy(func() { meanwhile(); w.advance() }), "db", oneSlot)
			if err != nil || done.CaughtUp == 0 {
				t.Fatalf("round %d: got %+v, %v, want a conversion that catches up", round, done, err)
			}
			wantOnly(t, c, kv.BucketOptions{HashTags: true, OneSlot: oneSlot, Spread: !oneSlot})
			w.advance()
		}
		w.check()
	})
}

func TestAnInterruptedConversionLeavesTheBucket(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t)
		w := startWriters(t, c)
		ctx, cancel := context.WithCancel(t.Context())
		if _, err := Convert(ctx, c, duringCopy(cancel), "db", true); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want the interruption", err)
		}
		wantOnly(t, c, kv.BucketOptions{HashTags: true})
		w.check()
	})
}

// The holder hangs, as if it had been killed. When it continues, its copy lacks newer writes.
func TestAHoldEndsByItself(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startCluster(t), t.Context()
		w := startWriters(t, c)
		load, err := Begin(ctx, c, Plan{Target: "db", Replace: true, Contents: reload.Contents{Redis: true}})
		testkit.Must(t, err)
		v, with := &conversion{client: c, cfg: transfer.Config{Resend: c}.WithDefaults(), old: w.b.Pinned(), load: load}, load.Bucket.Name()
		m, err := c.Nodes(ctx)
		testkit.Must(t, err)
		_, id := v.old.ID()
		v.changed, err = collectChanges(ctx, c, m, id, testkit.Limit)
		testkit.Must(t, err)
		_, err = v.cfg.Copy(ctx, v.old, load.Bucket)
		testkit.Must(t, err)
		if err := c.ReplaceHeld(ctx, v.old, with); !errors.Is(err, kv.ErrConflict) {
			t.Fatalf("without a hold: got %v, want a conflict", err)
		}

		held, err := c.HoldBucket(ctx, v.old, with)
		testkit.Must(t, err)
		testkit.Must(t, v.catchUp(ctx, held))
		w.advance()
		if err := c.ReplaceHeld(ctx, held, with); !errors.Is(err, kv.ErrConflict) {
			t.Fatalf("after the hold: got %v, want a conflict", err)
		}
		if err := v.switchOver(ctx); !errors.As(err, new(missedHold)) {
			t.Fatalf("with the handle from before the hold: got %v, want a missed hold", err)
		}

		testkit.Must(t, v.reopen(ctx))
		testkit.Must(t, v.converge(ctx))
		testkit.Must(t, v.switchOver(ctx))
		wantOnly(t, c, kv.BucketOptions{HashTags: true, OneSlot: true})
		w.check()
	})
}

func TestAConversionKeepsAllButTheSlots(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startCluster(t), t.Context()
		b, err := c.EnsureBucket(ctx, "db", kv.BucketOptions{Ordered: true})
		testkit.Must(t, err)
		hash := kv.AppendHash(nil, []kv.Field{{Name: []byte("f"), Value: []byte("v")}})
		write := func(prefix string) {
			testkit.Must(t, b.ChangeMany(ctx, []kv.Change{
				{Key: prefix + "hash", Do: kv.ChangeSet, Value: hash, Type: kv.TypeHash},
				{Key: prefix + "ttl", Do: kv.ChangeSet, Value: []byte("v"), TTL: time.Hour},
				{Key: prefix + "large", Do: kv.ChangeSet, Value: make([]byte, 1<<20)},
			}))
		}
		write("a")
		testkit.Must(t, b.Set(ctx, "touched", nil))
		_, err = Convert(ctx, c, duringCopy(func() {
			write("b")
			testkit.Must(t, b.ChangeMany(ctx, []kv.Change{{Key: "touched", Do: kv.ChangeTTL, TTL: time.Hour}}))
			testkit.Must(t, c.SetQuota(ctx, "db", 100)) // the bucket is above it
		}), "db", true)
		testkit.Must(t, err)
		wantOnly(t, c, kv.BucketOptions{HashTags: true, OneSlot: true, Ordered: true})
		if size, err := c.BucketSize(ctx, "db"); err != nil || size.Quota != 100 {
			t.Errorf("got %+v, %v, want the quota", size, err)
		}
		for _, prefix := range []string{"a", "b"} {
			items, err := b.Items(ctx, []string{prefix + "hash", prefix + "large", prefix + "ttl", "touched"})
			testkit.Must(t, err)
			if items[0].Type != kv.TypeHash || string(items[0].Value) != string(hash) || len(items[1].Value) != 1<<20 || items[1].TTL != 0 {
				t.Errorf("%s: got %+v and %d bytes, want the hash and the large value", prefix, items[0], len(items[1].Value))
			}
			for _, item := range items[2:] {
				if item.TTL > time.Hour || item.TTL < time.Hour-testkit.Limit {
					t.Errorf("%s: got a TTL of %v, want almost an hour", prefix, item.TTL)
				}
			}
		}
	})
}

func TestTheCopyMustFit(t *testing.T) {
	m, err := sharding.Found(1, []sharding.Node{{ID: "n1", Storage: 1, Addr: "a:1"}, {ID: "n2", Storage: 2, Addr: "b:1"}}, 2, 1)
	testkit.Must(t, err)
	const oneSlot, spread = 7 | sharding.HashTags | sharding.OneSlot, 7 | sharding.HashTags | sharding.Spread
	owner, other := m.Group(m.ShardOfKey(oneSlot, "")).Replicas[0], m.Group(3 - m.ShardOfKey(oneSlot, "")).Replicas[0]
	for _, c := range []struct {
		id   uint64
		node sharding.NodeID
		room int64
		want error
	}{
		{oneSlot, owner, 1001 << 20, nil},
		{oneSlot, owner, 999 << 20, kv.ErrNoSpace},
		{oneSlot, other, 0, nil},
		{spread, other, 501 << 20, nil},
		{spread, other, 499 << 20, kv.ErrNoSpace},
	} {
		status := &coordinator.NodeStatus{Disk: coordinator.DiskStatus{Size: 1 << 40, Room: c.room}}
		if err := checkFit(1000<<20, c.id, m, []client.Status{{Node: "silent"}, {Node: c.node, Status: status}}); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestAGapInTheChangesIsAnError(t *testing.T) {
	for name, page := range map[string]*wire.ChangePage{"forgotten": {Gone: true, AfterTime: 7}, "rolled back": {AfterTime: 8}} {
		if _, err := new(changedKeys).add(1, position{index: 5, time: 7}, page); !errors.Is(err, errChangesGone) {
			t.Errorf("%s: got %v, want %v", name, err, errChangesGone)
		}
	}
}
