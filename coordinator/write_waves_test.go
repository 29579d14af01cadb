package coordinator

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// gateway returns a writer whose callers always wait for each other.
func (f *fakeCluster) gateway(limits kv.Limits) *GatewayWriter {
	c := f.coordinator(limits)
	c.UseMap(f.m)
	g := NewGatewayWriter(c, c.NewSessions())
	g.waves.Few = 0
	return g
}

// callers runs n callers at the same time, each with the time that a gateway gives it.
func callers(ctx context.Context, n int, call func(ctx context.Context, i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			call(ctx, i)
		})
	}
	all.Wait()
}

func TestSingleWritesBecomeOneCommandForEachShard(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 3, replicas: 2})
		f.slowly = time.Millisecond
		g := f.gateway(kv.Limits{})
		callers(ctx, 100, func(ctx context.Context, i int) {
			key := fmt.Sprint("key", i)
			testkit.Must(t, g.SetManyFor(ctx, testBucket, []kv.Pair{{Key: key, Value: []byte("first")}, {Key: key, Value: []byte("last")}}, 0))
		})
		for i := range 100 {
			if got := f.data[fmt.Sprint("key", i)]; got != "last" {
				t.Errorf("key%d is %q, want the value of its last pair", i, got)
			}
		}
		if n := f.commandsSeen(); n != 1+3 {
			t.Errorf("%d commands, want one for the first caller and one for each shard", n)
		}
		for _, s := range f.seenBy("") {
			if len(s.q.Parts) != 1 {
				t.Errorf("a request for %d shards", len(s.q.Parts))
			}
		}
	})
}

func TestASetOfManyKeysSendsOneRequestToEachNode(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		const shards = 6
		for keys, want := range map[int]int{ownCallKeys*shards - 1: shards, ownCallKeys * shards: 1} {
			f := newFake(clusterSize{nodes: 1, shards: shards, replicas: 1})
			g := f.gateway(kv.Limits{})
			pairs := make([]kv.Pair, keys)
			for i := range pairs {
				pairs[i].Key = fmt.Sprint("key", i)
			}
			callers(ctx, 1, func(ctx context.Context, _ int) { testkit.Must(t, g.SetManyFor(ctx, testBucket, pairs, 0)) })
			if got := len(f.seenBy("")); got != want {
				t.Errorf("%d keys: got %d requests, want %d", keys, got, want)
			}
		}
	})
}

func TestSharedCallsKeepTheLimits(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		f.slowly = time.Millisecond
		g := f.gateway(kv.Limits{BatchKeys: 10})
		callers(ctx, 200, func(ctx context.Context, i int) {
			testkit.Must(t, g.SetManyFor(ctx, testBucket, pairsOf([]string{fmt.Sprint("key", i)}, "1"), 0))
			_, err := g.Increment(ctx, testBucket, "counter", 1)
			testkit.Must(t, err)
		})
		perCall := make(map[uint64]int)
		for _, s := range f.seenBy("") {
			maxKeys := map[wire.Op]int{wire.OpSet: 10, wire.OpIncrement: codec.MaxCallResults}[s.q.Op]
			for _, c := range commandsOf(s.q) {
				w, err := codec.DecodeWrite(c.bytes)
				testkit.Must(t, err)
				perCall[w.Origin.Seq] += w.Count
				if perCall[w.Origin.Seq] > maxKeys {
					t.Fatalf("a call of %s has more than %d keys", s.q.Op, maxKeys)
				}
			}
		}
		err := g.SetManyFor(ctx, testBucket, pairsOf(slices.Repeat([]string{"key"}, 11), "1"), 0)
		checkClass(t, "a write above the limit", err, kv.ErrTooLarge)
	})
}

func TestAnUnavailableShardFailsOnlyItsOwnKeys(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 1, shards: 3, replicas: 1})
		f.slowly = time.Millisecond
		f.slowUntil = time.Now().Add(time.Second) // a request under way at the deadline would have an unknown outcome
		f.leaderless = map[sharding.Shard]bool{1: true}
		keys, g := f.keysOf(1, 2, 3), f.gateway(kv.Limits{})
		callers(ctx, 30, func(ctx context.Context, i int) {
			if i%3 == 0 {
				failed, ok := errors.AsType[*kv.BatchError](g.SetManyFor(ctx, testBucket, pairsOf(keys, "1"), 0))
				want := []kv.Outcome{kv.OutcomeNotApplied, kv.OutcomeApplied, kv.OutcomeApplied}
				if !ok || !slices.Equal(failed.Outcomes, want) || !errors.Is(failed, kv.ErrUnavailable) {
					t.Errorf("a write to all shards: %v, want outcomes %v", failed, want)
				}
				return
			}
			for range 5 {
				began := time.Now()
				err := g.SetManyFor(ctx, testBucket, pairsOf(keys[1:], "2"), 0)
				if took := time.Since(began); err != nil || took > maxWaveWait+2*f.slowly {
					t.Errorf("a write to the other shards: %v after %v", err, took)
				}
			}
		})
	})
}

// An increment that is refused must not look like the cause of another one's error: the Redis gateway
// repeats refused increments.
func TestErrorsOfASharedCallBelongToTheirKeys(t *testing.T) {
	refusal := fmt.Errorf("%w: not a number", kv.ErrInvalid)
	err := ownError(wire.OpIncrement, "k", []kv.Outcome{kv.OutcomeUnknown}, route.UnknownOutcome(refusal))
	if !errors.Is(err, kv.ErrUnknown) || errors.Is(err, kv.ErrInvalid) {
		t.Errorf("an unknown outcome next to a refusal: %v", err)
	}
	err = ownError(wire.OpSet, "k", []kv.Outcome{kv.OutcomeNotApplied}, route.UnknownOutcome(context.DeadlineExceeded))
	if !errors.Is(err, kv.ErrUnavailable) || errors.Is(err, kv.ErrUnknown) {
		t.Errorf("a write that was not applied, next to an unknown outcome: %v", err)
	}
}

// Whatever is lost, and however shards split, every increment gets its own sum, and a key that is not a number
// fails only its own increments.
func TestSharedIncrementsAreAppliedOnce(t *testing.T) {
	for seed := range uint64(40) {
		within(t, func(t *testing.T, ctx context.Context) {
			f, random := newFake(clusterSize{nodes: 3, shards: 2, replicas: 3}), rand.New(rand.NewPCG(seed, 0))
			f.slowly, f.data["text"] = time.Millisecond, "text"
			for _, node := range f.m.Nodes {
				for range 8 {
					f.will(node.ID, []fate{served, served, lostLater}[random.IntN(3)])
				}
			}
			g := f.gateway(kv.Limits{})
			splitAt := 1 + random.IntN(8)
			requests := 0
			f.enter = func(context.Context, sharding.NodeID) {
				f.mu.Lock()
				defer f.mu.Unlock()
				requests++
				if requests%splitAt == 0 && len(f.m.Groups) < 6 {
					f.splitShard()
				}
			}
			sums := incrementTogether(ctx, t, g)
			f.arrive()
			for key, got := range sums {
				slices.Sort(got)
				if got[0] != 1 || int(got[len(got)-1]) != len(got) || len(slices.Compact(slices.Clone(got))) != len(got) || f.data[key] != strconv.Itoa(len(got)) {
					t.Errorf("seed %d: %s is %s after increments that returned %v", seed, key, f.data[key], got)
				}
			}
			if len(sums) != 8 || len(f.problems) > 0 {
				t.Errorf("seed %d: %d counters, want 8; problems: %v", seed, len(sums), f.problems)
			}
		})
	}
}

// incrementTogether has several callers increment eight counters and the key "text". It returns the sums by key.
func incrementTogether(ctx context.Context, t *testing.T, g *GatewayWriter) map[string][]int64 {
	var mu sync.Mutex
	sums := make(map[string][]int64)
	callers(ctx, 12, func(ctx context.Context, _ int) {
		each := []Increment{{Key: "text", Delta: 1}}
		for i := range 8 {
			each = append(each, Increment{Key: fmt.Sprint("counter", i), Delta: 1})
		}
		g.IncrementEach(ctx, testBucket, each)
		checkClass(t, "an increment of a text", each[0].Err, kv.ErrInvalid)
		mu.Lock()
		defer mu.Unlock()
		for _, n := range each[1:] {
			if n.Err != nil {
				t.Errorf("%s: %v", n.Key, n.Err)
			}
			sums[n.Key] = append(sums[n.Key], n.Sum)
		}
	})
	return sums
}
