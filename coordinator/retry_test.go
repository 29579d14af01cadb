package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Retry resolves unknown outcomes and returns the value of the write. Commands whose outcome is
// known are not resent.
func TestRetry(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 2, replicas: 3})
		for name, u := range map[string]user{"client": f.client(kv.Limits{}), "through": f.through(kv.Limits{}, nil, f.node("n1", kv.Limits{}))} {
			var key [3]string // one of each shard
			for _, k := range someKeys(40) {
				key[f.m.ShardOfKey(testBucket, k)] = k
			}
			brief, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			f.will(f.leader(1), slices.Repeat([]fate{lostLater}, 1000)...)
			err := u.SetMany(brief, testBucket, pairsOf(key[1:], name))
			var batch *kv.BatchError
			if !errors.As(err, &batch) || !slices.Equal(batch.Outcomes, []kv.Outcome{kv.OutcomeUnknown, kv.OutcomeApplied}) || batch.Call == 0 {
				t.Fatalf("%s: %v, want one unknown and one applied", name, err)
			}
			_, again := u.Retry(brief, err) // there is no time left
			if !errors.Is(again, kv.ErrUnknown) || callOf(t, again) != batch.Call {
				t.Errorf("%s: a retry without time: %v", name, again)
			}
			f.heal()
			f.requests = nil
			_, again = u.Retry(ctx, fmt.Errorf("wrapped: %w", errors.Join(err)))
			testkit.Must(t, again)
			if name == "client" {
				for _, r := range f.seenBy("") {
					if p := r.q.Parts; len(p) != 1 || p[0].Shard != 1 {
						t.Errorf("%d parts were sent again, want that of shard 1", len(p))
					}
				}
			}
			f.arrive()
			if f.count(write{key[1], name}) != 1 || f.count(write{key[2], name}) != 1 {
				t.Errorf("%s: applied %v", name, f.applied)
			}
			_, again = u.Retry(ctx, err)
			if !errors.Is(again, kv.ErrInvalid) {
				t.Errorf("%s: a retry of what is known: %v", name, again)
			}
		}
	})
}

// Retry returns the value that the write would have returned.
func TestRetryReturnsValues(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		for _, lost := range []fate{lostAfter, lostBefore} {
			f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
			u := f.client(kv.Limits{})
			n, err := u.Increment(ctx, testBucket, "n", 5)
			if err != nil || n != 5 {
				t.Fatalf("the sum is %d, %v", n, err)
			}
			brief, cancel := context.WithTimeout(ctx, time.Millisecond)
			f.always = lost
			_, err = u.Increment(brief, testBucket, "n", -7)
			_, swap := u.CompareAndSwap(brief, testBucket, 0, kv.Pair{Key: "s"})
			cancel()
			f.heal()
			if n, err := u.Retry(ctx, err); n != -2 || err != nil {
				t.Errorf("retried: the sum is %d, %v, want -2", n, err)
			}
			if n, err := u.Increment(ctx, testBucket, "n", 0); n != -2 || err != nil {
				t.Errorf("the sum is %d, %v, want -2", n, err)
			}
			if errors.Is(swap, kv.ErrUnknown) { // its time was not up before it was sent
				if v, err := u.Retry(ctx, swap); uint64(v) != f.versions["s"] || err != nil {
					t.Errorf("retried: the version is %d, %v, want %d", v, err, f.versions["s"])
				}
			}
		}
	})
}

// A swap that was applied without an answer does not conflict with itself. A swap that meets
// another version does, each time it is sent.
func TestSwapsAreHonest(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		u := f.client(kv.Limits{})
		f.will("n1", lostAfter)
		version, err := u.CompareAndSwap(ctx, testBucket, 0, kv.Pair{Key: "a", Value: []byte("1")})
		if err != nil || version == 0 || version != f.versions["a"] {
			t.Errorf("swapped to version %d, %v", version, err)
		}
		f.will("n1", lostLater, served)
		_, err = u.CompareAndSwap(ctx, testBucket, 0, kv.Pair{Key: "a", Value: []byte("2")})
		checkClass(t, "swap", err, kv.ErrConflict)
		testkit.Must(t, u.DeleteMany(ctx, testBucket, []string{"a"}))
		f.arrive() // the key is missing now, but the swap was refused
		if f.data["a"] != "" || callOf(t, err) != 0 || !strings.Contains(err.Error(), fmt.Sprint("version ", version)) {
			t.Errorf("the data is %q; %v", f.data, err)
		}
		value, v, found, err := u.GetVersion(ctx, testBucket, "a")
		if value != nil || v != 0 || found || err != nil {
			t.Errorf("a deleted key: %q of %d, %v, %v", value, v, found, err)
		}
		version, err = u.CompareAndSwap(ctx, testBucket, 0, kv.Pair{Key: "a", Value: []byte("3")})
		testkit.Must(t, err)
		if value, v, found, err := u.GetVersion(ctx, testBucket, "a"); string(value) != "3" || v != version || !found || err != nil {
			t.Errorf("%q of %d, %v, %v, want version %d", value, v, found, err, version)
		}
	})
}

// Retry refuses errors of other sessions' calls.
func TestRetryOfOthersErrors(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		u, other := f.client(kv.Limits{}), f.client(kv.Limits{})
		failed := f.fails(t, u, "a")
		f.fails(t, other, "a") // the call has the same number
		for name, err := range map[string]error{
			"nothing":           nil,
			"another error":     errNetwork,
			"a known outcome":   &kv.BatchError{Outcomes: []kv.Outcome{kv.OutcomeNotApplied}, Err: kv.ErrBusy},
			"a made up call":    &kv.BatchError{Outcomes: []kv.Outcome{kv.OutcomeUnknown}, Call: 1, Err: kv.ErrUnknown},
			"another client's":  failed,
			"not only unknowns": errors.Join(errNetwork, failed),
		} {
			unknown := errors.Is(err, kv.ErrUnknown)
			if _, err := other.Retry(ctx, err); !errors.Is(err, kv.ErrInvalid) || errors.Is(err, kv.ErrUnknown) != unknown {
				t.Errorf("%s: %v", name, err)
			}
		}
		f.enter = func(context.Context, sharding.NodeID) { wait.For(context.Background(), time.Second) }
		done := make(chan error, 1)
		go func() {
			_, err := u.Retry(ctx, failed)
			done <- err
		}()
		synctest.Wait()
		if _, err := u.Retry(ctx, failed); !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), "already") {
			t.Errorf("while it is retried: %v", err)
		}
		testkit.Must(t, <-done)
	})
}

// Held calls are limited in age, number and size. Those that are given up stay unknown and no
// longer hold Acked back.
func TestHeldCallsAreBounded(t *testing.T) {
	testkit.SkipIfShort(t)
	closed := func(t *testing.T, u user, failed error) {
		t.Helper()
		_, err := u.Retry(t.Context(), failed)
		if !errors.Is(err, kv.ErrUnknown) || !errors.Is(err, kv.ErrInvalid) || callOf(t, err) != 0 || !strings.Contains(err.Error(), "closed") {
			t.Errorf("a call that was given up: %v", err)
		}
	}
	mark := func(t *testing.T, f *fakeCluster, u user) uint64 {
		t.Helper()
		testkit.Must(t, u.SetMany(t.Context(), testBucket, pairsOf([]string{"mark"}, "1")))
		all := f.origins(t)
		return all[len(all)-1].Acked
	}
	t.Run("time", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
			u := f.client(kv.Limits{})
			failed := f.fails(t, u, "a")
			wait.For(t.Context(), retryWindow-time.Second)
			if n := mark(t, f, u); n != 0 {
				t.Errorf("%d calls are acknowledged, want 0", n)
			}
			wait.For(t.Context(), time.Second)
			if n := mark(t, f, u); n != 2 {
				t.Errorf("%d calls are acknowledged, want 2", n)
			}
			closed(t, u, failed)
			f.arrive()
			if len(f.applied) != 2 {
				t.Errorf("a copy of a call that was given up was applied: %v", f.applied)
			}
		})
	})
	t.Run("number", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
			u := f.client(kv.Limits{})
			var failed []error
			for i := range heldCalls + 1 {
				failed = append(failed, f.fails(t, u, fmt.Sprint(i)))
			}
			if n := mark(t, f, u); n != 1 {
				t.Errorf("%d calls are acknowledged, want 1", n)
			}
			closed(t, u, failed[0])
			_, err := u.Retry(t.Context(), failed[1])
			testkit.Must(t, err)
		})
	})
	t.Run("bytes", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
			u := f.client(kv.Limits{})
			large := func(mib int) error {
				f.always = lostBefore
				var pairs []kv.Pair
				for i := range mib / 8 {
					pairs = append(pairs, kv.Pair{Key: fmt.Sprint(i), Value: make([]byte, 8<<20-100)})
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
				defer cancel()
				return u.SetMany(ctx, testBucket, pairs)
			}
			first, second := large(32), large(24)
			third := large(16)
			f.heal()
			closed(t, u, first)
			for _, err := range []error{second, third} {
				_, err = u.Retry(t.Context(), err)
				testkit.Must(t, err)
			}
		})
	})
}

// A call is not sent after the time in which a retry is possible.
func TestCallsEndAfterTheRetryWindow(t *testing.T) {
	for fate, want := range map[fate]error{lostBefore: kv.ErrUnknown, notSent: kv.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
			f.always = fate
			began := time.Now()
			err := f.client(kv.Limits{}).SetMany(t.Context(), testBucket, pairsOf([]string{"a"}, "1"))
			if took := time.Since(began); !errors.Is(err, want) || took != retryWindow || callOf(t, err) != 0 {
				t.Errorf("%v after %v, want %v after %v, and no call", err, took, want, retryWindow)
			}
		})
	}
}

// A key reported as not applied may have been written again since: Retry only resolves the others.
func TestRetryBeginsNothing(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 2, replicas: 1})
		for name, u := range map[string]user{"client": f.client(kv.Limits{}), "through": f.through(kv.Limits{}, nil, f.node("n3", kv.Limits{}))} {
			var key [3]string // one of each shard
			for _, k := range someKeys(40) {
				key[f.m.ShardOfKey(testBucket, k)] = k
			}
			brief, cancel := context.WithTimeout(ctx, 3*time.Second)
			f.will(f.leader(1), slices.Repeat([]fate{lostLater}, 1000)...)
			f.will(f.leader(2), slices.Repeat([]fate{notSent}, 1000)...)
			err := u.SetMany(brief, testBucket, pairsOf(key[1:], name+" old"))
			cancel()
			var batch *kv.BatchError
			if !errors.As(err, &batch) || !slices.Equal(batch.Outcomes, []kv.Outcome{kv.OutcomeUnknown, kv.OutcomeNotApplied}) {
				t.Fatalf("%s: %v, want one unknown and one not applied", name, err)
			}
			f.heal()
			testkit.Must(t, u.SetMany(ctx, testBucket, pairsOf(key[2:], name+" new")))
			_, err = u.Retry(ctx, err)
			if !errors.As(err, &batch) || !slices.Equal(batch.Outcomes, []kv.Outcome{kv.OutcomeApplied, kv.OutcomeNotApplied}) || !errors.Is(err, kv.ErrUnavailable) {
				t.Errorf("%s: after the retry %v, want one applied and one not", name, err)
			}
			f.arrive()
			if f.data[key[1]] != name+" old" || f.data[key[2]] != name+" new" {
				t.Errorf("%s: the keys hold %q and %q", name, f.data[key[1]], f.data[key[2]])
			}
			f.healed, f.fates = false, make(map[sharding.NodeID][]fate)
		}
	})
}
