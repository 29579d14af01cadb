package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// wrote is one write call and its result.
type wrote struct {
	writes   []write
	outcomes []kv.Outcome
	err      error
}

// Failed writes report the truth about every key, even if copies arrive later, and nothing is
// applied twice. Once the cluster is healed, Retry resolves every unknown outcome, even on full disks.
func TestWritesAreHonest(t *testing.T) {
	inFakeTime(t, func(t *rapid.T) {
		f, c := drawCluster(t, allFates(), onTheWay, 4)
		var calls []wrote
		for n := range rapid.IntRange(1, 3).Draw(t, "calls") {
			w, do := f.drawWrite(t, c, n)
			timed(t, func(ctx context.Context) { w.err = do(ctx) })
			w.outcomes = outcomesOf(t, w.err, len(w.writes))
			calls = append(calls, w)
		}
		f.checkCalls(t, c, calls)
	})
}

// The same holds for writes of several callers that share requests, also for callers that leave.
func TestConcurrentWritesAreHonest(t *testing.T) {
	shared := 0
	inFakeTime(t, func(t *rapid.T) {
		f := newFake(clusterSize{nodes: 1, shards: rapid.IntRange(1, 2).Draw(t, "shards"), replicas: 1})
		f.will("n1", rapid.SliceOfN(rapid.SampledFrom(allFates()), 0, 4).Draw(t, "fates")...)
		f.slowly = 2 * time.Millisecond // so that requests overlap,
		f.lossy = true                  // and callers leave meanwhile
		c := f.client(smallEntries)
		join(c)
		op := rapid.SampledFrom([]wire.Op{wire.OpSet, wire.OpSet, wire.OpSetFor, wire.OpDelete, wire.OpRemove, wire.OpSwap, wire.OpChange, wire.OpEach}).Draw(t, "op")
		calls := make([]wrote, rapid.IntRange(2, 8).Draw(t, "calls"))
		do, stays := make([]func(ctx context.Context) error, len(calls)), make([]time.Duration, len(calls))
		for n := range calls {
			keys := rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c", "d", "e"}), 1, 3).Draw(t, "keys")
			calls[n], do[n] = f.drawWriteOf(t, c, n, op, keys)
			stays[n] = rapid.SampledFrom([]time.Duration{time.Millisecond, 3 * time.Millisecond, time.Hour}).Draw(t, "stays")
		}
		var all sync.WaitGroup
		for n := range calls {
			all.Go(func() {
				ctx, cancel := context.WithCancel(context.Background()) // early deadlines prevent sharing
				defer time.AfterFunc(stays[n], cancel).Stop()
				defer cancel()
				calls[n].err = do[n](ctx)
			})
		}
		all.Wait()
		synctest.Wait() // a request that all its callers have left ends, too
		for n := range calls {
			calls[n].outcomes = outcomesOf(t, calls[n].err, len(calls[n].writes))
		}
		for _, s := range f.seenBy("") {
			if callsIn(s.q) > 1 {
				shared++
			}
		}
		f.checkCalls(t, c, calls)
	})
	t.Logf("%d requests were shared", shared)
	if shared == 0 {
		t.Error("no request was shared")
	}
}

// checkCalls checks the results of calls, before and after copies in transit arrive and unknown
// outcomes are resolved.
func (f *fakeCluster) checkCalls(t *rapid.T, c user, calls []wrote) {
	f.checkOutcomes(t, calls)
	if rapid.Bool().Draw(t, "late copies arrive before the retries") {
		f.arrive()
		f.checkOutcomes(t, calls)
	}
	f.heal()
	f.full = f.rerouting == nil && rapid.Bool().Draw(t, "the disks are full") // released clients do not cancel
	for n := range calls {
		f.retry(t, c, &calls[n])
	}
	f.checkOutcomes(t, calls)
	f.arrive()
	f.checkOutcomes(t, calls)
	f.checkOrder(t, calls)
	f.noProblems(t)
}

// retry retries a call whose outcome is unknown. Afterwards nothing may be unknown, unless the call
// is too old to be sent.
func (f *fakeCluster) retry(t *rapid.T, c user, w *wrote) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	var batch *kv.BatchError
	if !errors.As(w.err, &batch) || batch.Call == 0 {
		return
	}
	if !slices.Contains(batch.Outcomes, kv.OutcomeUnknown) {
		t.Fatalf("%v can be sent again, and nothing of it is unknown", w.err)
	}
	_, err := c.Retry(ctx, fmt.Errorf("wrapped: %w", w.err))
	if errors.Is(err, kv.ErrInvalid) && strings.Contains(err.Error(), "is closed") { // 5 minutes have passed
		if !errors.Is(err, kv.ErrUnknown) || !errors.As(err, &batch) || !slices.Equal(batch.Outcomes, w.outcomes) {
			t.Fatalf("retry of %v: %v", w.err, err)
		}
		return
	}
	before := w.outcomes
	w.err, w.outcomes = err, outcomesOf(t, err, len(w.writes))
	for i, o := range w.outcomes {
		// A split permanently abandons writes that had begun, and the outcome of a call that a
		// shard has forgotten is lost.
		if o == kv.OutcomeUnknown && !strings.Contains(err.Error(), "ranges have changed") && !f.forgot {
			t.Fatalf("after a retry the outcomes are %v: %v", w.outcomes, err)
		}
		if before[i] != kv.OutcomeUnknown && o != before[i] {
			t.Fatalf("after a retry the outcomes are %v, before %v", w.outcomes, before)
		}
	}
}

// drawWrite draws a call that writes keys, each with its own value, or deletes them.
func (f *fakeCluster) drawWrite(t *rapid.T, c user, call int) (w wrote, do func(ctx context.Context) error) {
	keys := drawKeys(t)
	return f.drawWriteOf(t, c, call, rapid.SampledFrom([]wire.Op{wire.OpSet, wire.OpSetFor, wire.OpDelete, wire.OpRemove, wire.OpSwap, wire.OpChange, wire.OpEach}).Draw(t, "op"), keys)
}

func (f *fakeCluster) drawWriteOf(t *rapid.T, c user, call int, op wire.Op, keys []string) (w wrote, do func(ctx context.Context) error) {
	if op == wire.OpDelete || op == wire.OpRemove {
		for _, key := range keys {
			f.data[key] = "old"
			w.writes = append(w.writes, write{key: key})
		}
		return w, func(ctx context.Context) error {
			if op == wire.OpDelete {
				return c.DeleteMany(ctx, testBucket, keys)
			}
			_, err := c.Remove(ctx, testBucket, keys)
			return err
		}
	}
	if op == wire.OpSwap || op == wire.OpChange {
		keys = append(keys, "swapped")[:1]
	}
	large := rapid.IntRange(0, 30).Draw(t, "the large one")
	var pairs []kv.Pair
	for i, key := range keys {
		value := fmt.Sprintf("call %d value %03d", call, i)
		if i == large {
			value += strings.Repeat("x", 2500)
		}
		w.writes = append(w.writes, write{key, value})
		pairs = append(pairs, kv.Pair{Key: key, Value: []byte(value)})
	}
	switch op {
	case wire.OpSet:
		return w, func(ctx context.Context) error { return c.SetMany(ctx, testBucket, pairs) }
	case wire.OpSetFor:
		return w, func(ctx context.Context) error { return c.SetManyFor(ctx, testBucket, pairs, time.Hour) }
	case wire.OpEach:
		changes := make([]kv.Change, len(pairs))
		for i, p := range pairs {
			changes[i] = kv.Change{Key: p.Key, Do: kv.ChangeSet, Value: p.Value, TTL: time.Duration(i) * time.Second}
		}
		return w, func(ctx context.Context) error { return c.ChangeMany(ctx, testBucket, changes) }
	}
	f.mu.Lock()
	version := f.versions[keys[0]] + uint64(rapid.IntRange(0, 1).Draw(t, "wrong version"))
	f.mu.Unlock()
	return w, func(ctx context.Context) error {
		if op == wire.OpChange {
			change := kv.Change{Key: pairs[0].Key, Check: true, Version: version, Do: kv.ChangeSet, Value: pairs[0].Value}
			_, err := c.Change(ctx, testBucket, []kv.Change{change})
			return err
		}
		_, err := c.CompareAndSwap(ctx, testBucket, version, pairs[0])
		return err
	}
}

// outcomesOf returns the outcome of each of n keys of a write.
func outcomesOf(t *rapid.T, err error, n int) []kv.Outcome {
	if err == nil {
		return slices.Repeat([]kv.Outcome{kv.OutcomeApplied}, n)
	}
	var batch *kv.BatchError
	if !errors.As(err, &batch) || len(batch.Outcomes) != n {
		t.Fatalf("a write of %d keys failed without their outcomes: %v", n, err)
	}
	if slices.Contains(batch.Outcomes, kv.OutcomeUnknown) != errors.Is(err, kv.ErrUnknown) {
		t.Fatalf("outcomes %v, error %v: want an unknown one and an ErrUnknown together", batch.Outcomes, err)
	}
	if !isOneOf(err, kv.ErrUnknown, kv.ErrUnavailable, kv.ErrBusy, kv.ErrInvalid, kv.ErrAccessDenied, kv.ErrNoSuchStore, kv.ErrConflict) {
		t.Fatalf("a write failed with %v", err)
	}
	return batch.Outcomes
}

// asksForCounts reports whether a failed call is a remove whose shards were split. It may have commands in doubt that
// have no keys, and the commands before those are then in doubt, too (doubtPreceding).
func (f *fakeCluster) asksForCounts(c *wrote) bool {
	failed, ok := errors.AsType[*kv.BatchError](c.err)
	return ok && failed.Op == wire.OpRemove.String() && f.m.Lanes > 0
}

// checkOutcomes compares outcomes with what was applied.
func (f *fakeCluster) checkOutcomes(t *rapid.T, calls []wrote) {
	type said struct{ applied, unknown int }
	of := make(map[write]said)
	for _, c := range calls {
		for i, w := range c.writes {
			s := of[w]
			switch {
			case c.outcomes[i] == kv.OutcomeApplied, errors.Is(c.err, errNoCount): // only the count is unknown
				s.applied++
			case c.outcomes[i] == kv.OutcomeUnknown:
				s.unknown++
				if !f.exposed[w.key] && !f.lossy && !f.asksForCounts(&c) {
					t.Fatalf("%q is unknown, and no answer about it was lost", w.key)
				}
			}
			of[w] = s
		}
	}
	for w, s := range of {
		if n := f.count(w); n < s.applied || n > s.applied+s.unknown {
			t.Fatalf("%.40v: applied %d times, the calls say %d times and perhaps %d more", w, n, s.applied, s.unknown)
		}
	}
	for _, w := range f.applied {
		if _, ok := of[w]; !ok {
			t.Fatalf("%v was applied and never asked for", w)
		}
	}
}

// checkOrder checks that the values that each call set for one key were applied in the caller's
// order.
func (f *fakeCluster) checkOrder(t *rapid.T, calls []wrote) {
	for n := range calls {
		last := make(map[string]string)
		for _, w := range f.applied {
			if !strings.HasPrefix(w.value, fmt.Sprintf("call %d ", n)) {
				continue
			}
			if w.value < last[w.key] {
				t.Fatalf("key %q: %s was set after %s", w.key, w.value, last[w.key])
			}
			last[w.key] = w.value
		}
	}
}

// Callers do not see temporary faults, and copies that arrive later change nothing.
func TestHarmlessFatesAreHealed(t *testing.T) {
	inFakeTime(t, func(t *rapid.T) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		f, c := drawCluster(t, harmless, harmlessOnTheWay, 8)
		keys := drawKeys(t)
		want := make(map[string]string)
		var pairs []kv.Pair
		for i, key := range keys {
			want[key] = fmt.Sprintf("value %03d", i)
			pairs = append(pairs, kv.Pair{Key: key, Value: []byte(want[key])})
		}
		if err := c.SetMany(ctx, testBucket, pairs); err != nil {
			t.Fatalf("a set failed: %v", err)
		}
		if len(keys) > 0 && rapid.Bool().Draw(t, "and delete") {
			if err := c.DeleteMany(ctx, testBucket, keys[:1]); err != nil {
				t.Fatalf("a delete failed: %v", err)
			}
			delete(want, keys[0])
		}
		f.arrive()
		if !maps.Equal(f.data, want) || len(f.applied) > len(keys)+1 {
			t.Fatalf("the data is %q, want %q; %d writes were applied", f.data, want, len(f.applied))
		}
		f.noProblems(t)

		f, c = drawCluster(t, harmlessToReads, []fate{served}, 8)
		f.data = want
		if err := f.checkRead(ctx, t, c, append(keys, "missing")); err != nil {
			t.Fatalf("a read failed: %v", err)
		}
		f.noProblems(t)
	})
}

// Each removed pair is counted by exactly one of the callers that remove it, whichever answers are
// lost, and whether or not shards are split meanwhile.
func TestRemovedPairsAreCountedOnce(t *testing.T) {
	inFakeTime(t, func(t *rapid.T) {
		f, c := drawCluster(t, harmless, harmlessOnTheWay, 6)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		keys := drawKeys(t)
		there := 0
		for _, key := range keys {
			if _, ok := f.data[key]; !ok && rapid.Bool().Draw(t, "there") {
				f.data[key] = "old"
				there++
			}
		}
		n, err := c.Remove(ctx, testBucket, keys)
		if err != nil || n != there {
			t.Fatalf("removed %d pairs, %v, want %d", n, err, there)
		}
		f.noProblems(t)
	})
}

// If all increments are retried until their outcome is known, the sum is exact.
func TestIncrementsAreExact(t *testing.T) {
	inFakeTime(t, func(t *rapid.T) {
		f, c := drawCluster(t, allFates(), onTheWay, 6)
		var sum int64
		var failed []error
		for range rapid.IntRange(1, 6).Draw(t, "increments") {
			timed(t, func(ctx context.Context) {
				switch n, err := c.Increment(ctx, testBucket, "n", 1); {
				case err == nil:
					sum++
					if n < sum {
						t.Fatalf("the sum is %d after %d increments", n, sum)
					}
				case errors.Is(err, kv.ErrUnknown):
					failed = append(failed, err)
				}
			})
		}
		f.heal()
		unknown := int64(0)
		for _, err := range failed {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			n, again := c.Retry(ctx, err)
			cancel()
			var batch *kv.BatchError
			switch isBatch := errors.As(again, &batch); {
			case again == nil:
				sum++
				if n < 1 {
					t.Fatalf("a retry says the sum is %d", n)
				}
			case isBatch && !errors.Is(again, kv.ErrUnknown): // not applied
			default:
				unknown++
			}
		}
		f.arrive()
		if got, _ := strconv.ParseInt("0"+f.data["n"], 10, 64); got < sum || got > sum+unknown {
			t.Fatalf("the sum is %d, want %d, and at most %d more", got, sum, unknown)
		}
		f.noProblems(t)
	})
}
