package kvtest_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/kvtest"
)

// rounds is how often the tests repeat a fault that must always have the same outcome.
const rounds = 10

// batch returns the pairs k0, k1 and so on, which span all shards.
func batch(value string) (pairs []kv.Pair) {
	for i := range 30 {
		pairs = append(pairs, kv.Pair{Key: fmt.Sprint("k", i), Value: []byte(value)})
	}
	return pairs
}

func get(t *testing.T, b *client.Bucket, key string) string {
	t.Helper()
	value, _, err := b.Get(t.Context(), key)
	testkit.Must(t, err)
	return string(value)
}

func wantValue(t *testing.T, b *client.Bucket, key, want string) {
	t.Helper()
	if got := get(t, b, key); got != want {
		t.Fatalf("%s is %q, want %q", key, got, want)
	}
}

func wantError(t *testing.T, err error, want ...error) {
	t.Helper()
	for _, w := range want {
		if !errors.Is(err, w) {
			t.Fatalf("got %v, want %v", err, w)
		}
	}
}

// eachRound runs a function with a client that splits its batches itself, and with one that lets a node do so.
// No call would live to see its deadline.
func eachRound(t *testing.T, run func(c *kvtest.Cluster, cl *client.Client, b *client.Bucket, round string)) {
	c := kvtest.StartCluster(t, kvtest.Config{Timeout: time.Hour})
	for _, through := range []bool{false, true} {
		cfg := c.ClientConfig()
		cfg.Through = through
		cl, err := client.Open(t.Context(), cfg)
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, cl.Close()) })
		b, err := cl.Bucket(t.Context(), c.Bucket(fmt.Sprint("through-", through)).Name())
		testkit.Must(t, err)
		for round := range rounds {
			run(c, cl, b, strconv.Itoa(round+1))
		}
	}
}

// wantOutcomes checks the error of a batch and the stored values. Keys that were not hit must be applied.
func wantOutcomes(t *testing.T, b *client.Bucket, value string, err error, hit func(key string) bool, outcome kv.Outcome, stored bool) {
	t.Helper()
	failed, ok := errors.AsType[*kv.BatchError](err)
	if !ok {
		t.Fatalf("got %v, want a BatchError", err)
	}
	for i, p := range batch(value) {
		want, wantStored := kv.OutcomeApplied, true
		if hit(p.Key) {
			want, wantStored = outcome, stored
		}
		if got := get(t, b, p.Key); failed.Outcomes[i] != want || (got == value) != wantStored {
			t.Fatalf("%s is %q and %v after a write of %q, want %v, stored: %t; %v", p.Key, got, failed.Outcomes[i], value, want, wantStored, err)
		}
	}
}

func inShardOf(c *kvtest.Cluster, b *client.Bucket, key string) func(string) bool {
	return func(other string) bool { return c.Shard(b, other) == c.Shard(b, key) }
}

func TestFailShard(t *testing.T) {
	t.Parallel()
	eachRound(t, func(c *kvtest.Cluster, _ *client.Client, b *client.Bucket, round string) {
		key := "k" + round
		c.FailShard(b, key)
		_, _, err := b.Get(t.Context(), key)
		wantError(t, err, kv.ErrUnavailable)
		_, _, err = b.Reading(kv.Stale).Get(t.Context(), key)
		testkit.Must(t, err)
		err = b.SetMany(t.Context(), batch(round))
		wantError(t, err, kv.ErrUnavailable, context.DeadlineExceeded)
		c.Heal()
		wantOutcomes(t, b, round, err, inShardOf(c, b, key), kv.OutcomeNotApplied, false)
	})
}

func TestLostMessages(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	eachRound(t, func(c *kvtest.Cluster, cl *client.Client, b *client.Bucket, round string) {
		for applied, lose := range map[bool]func(...string){true: c.LoseNextAnswer, false: c.LoseNextRequest} {
			counter := fmt.Sprint("counter-", applied)
			lose()
			_, err := b.Increment(ctx, counter, 1)
			wantError(t, err, kv.ErrUnknown, context.DeadlineExceeded)
			_, err = cl.Retry(ctx, err)
			testkit.Must(t, err)
			wantValue(t, b, counter, round)

			value := fmt.Sprint("all", round, applied)
			lose()
			err = b.SetMany(ctx, batch(value))
			wantOutcomes(t, b, value, err, func(string) bool { return true }, kv.OutcomeUnknown, applied)

			value = fmt.Sprint("one", round, applied)
			lose("k7")
			testkit.Must(t, b.Set(ctx, "another", nil))
			err = b.SetMany(ctx, batch(value))
			wantOutcomes(t, b, value, err, inShardOf(c, b, "k7"), kv.OutcomeUnknown, applied)
		}
	})
}

// Concurrent writes share requests, and a large one has several commands.
func TestOnlyOneWriteIsLost(t *testing.T) {
	t.Parallel()
	c := kvtest.StartCluster(t, kvtest.Config{})
	b := c.Bucket("files")
	for _, lose := range []func(...string){c.LoseNextAnswer, c.LoseNextRequest} {
		for round := range rounds {
			lose(fmt.Sprint("k", round))
			var writes sync.WaitGroup
			var unknown atomic.Int32
			for i := range 10 * rounds {
				writes.Go(func() {
					err := b.Set(t.Context(), fmt.Sprint("k", i%rounds), nil)
					if errors.Is(err, kv.ErrUnknown) && i%rounds == round {
						unknown.Add(1)
					} else if err != nil {
						t.Error(err)
					}
				})
			}
			writes.Wait()
			if unknown.Load() != 1 {
				t.Fatalf("%d writes are unknown, want 1", unknown.Load())
			}
		}
	}
	const size = 600 << 10
	c.LoseNextAnswer("large")
	wantError(t, b.Set(t.Context(), "large", make([]byte, size)), kv.ErrUnknown)
	if got := len(get(t, b, "large")); got != size {
		t.Errorf("got %d bytes, want %d", got, size)
	}
}

func TestFillDisks(t *testing.T) {
	t.Parallel()
	eachRound(t, func(c *kvtest.Cluster, _ *client.Client, b *client.Bucket, round string) {
		testkit.Must(t, b.Set(t.Context(), "k", []byte(round)))
		c.FillDisks()
		wantError(t, b.Set(t.Context(), "k", nil), kv.ErrNoSpace)
		wantValue(t, b, "k", round)
		testkit.Must(t, b.Delete(t.Context(), "k"))
		c.LoseNextAnswer() // Heal ends this fault too
		c.Heal()
	})
}

func TestAdvanceTime(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	c := kvtest.StartCluster(t, kvtest.Config{})
	b := c.Bucket("sessions")
	wantKeys := func(want int) {
		t.Helper()
		if got, err := b.Count(t.Context(), ""); got != want || err != nil {
			t.Fatalf("got %d keys, %v, want %d", got, err, want)
		}
	}
	pairs := batch("v")
	testkit.Must(t, b.Expiring(30*day).SetMany(t.Context(), pairs))
	c.AdvanceTime(29 * day)
	testkit.Must(t, b.Expiring(2*day).Set(t.Context(), "later", nil))
	wantKeys(len(pairs) + 1)
	c.Leader(b, "k0").Stop() // the next leader continues from the advanced time
	c.AdvanceTime(day)
	wantKeys(1)
	c.Heal()
	c.AdvanceTime(day)
	wantKeys(0)
}
