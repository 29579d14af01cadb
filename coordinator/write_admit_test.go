package coordinator

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/admission"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestLargeWritesShareABudgetDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large = 1 << 20
		f := newFake(clusterSize{nodes: 3, shards: 2, replicas: 3})
		cfg := f.config("")
		cfg.Copies = &memory.Budget{MaxBytes: stalledShare * large * 3 / 2} // one large write may wait
		c, err := New(cfg)
		testkit.Must(t, err)
		setLeaderless := func(down bool) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.leaderless = map[sharding.Shard]bool{2: down}
		}
		keys := make(map[sharding.Shard]string)
		for _, key := range someKeys(20) {
			keys[f.m.ShardOfKey(testBucket, key)] = key
		}
		write := func(bytes int, to ...sharding.Shard) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var pairs []kv.Pair
			for _, s := range to {
				pairs = append(pairs, kv.Pair{Key: keys[s], Value: make([]byte, bytes)})
			}
			return c.NewSession().SetMany(ctx, testBucket, pairs)
		}
		var waiting sync.WaitGroup
		mustSucceed := func(bytes int) { waiting.Go(func() { testkit.Must(t, write(bytes, 2)) }) }

		setLeaderless(true)
		for range 3 {
			mustSucceed(large)
		}
		time.Sleep(admission.StallTime - time.Second) // an election is not an outage
		setLeaderless(false)
		waiting.Wait()

		setLeaderless(true)
		mustSucceed(large)
		time.Sleep(admission.StallTime + time.Second)
		mustSucceed(1000)
		began := time.Now()
		err = write(large, 1, 2)
		batch, ok := errors.AsType[*kv.BatchError](err)
		if !ok || !errors.Is(err, kv.ErrUnavailable) || !slices.Equal(batch.Outcomes, []kv.Outcome{kv.OutcomeApplied, kv.OutcomeNotApplied}) {
			t.Errorf("beyond the budget: got %v, want only the healthy shard's key applied", err)
		}
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("it held its memory for %v", took)
		}
		setLeaderless(false)
		testkit.Must(t, write(4*large, 2)) // at once, although it does not fit the budget
		waiting.Wait()
		if used := c.waiting.Used() + cfg.Copies.Used(); used != 0 {
			t.Errorf("%d bytes stay reserved", used)
		}
	})
}

func TestNewWritesAreThrottledAfterARefusal(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		c := f.coordinator(kv.Limits{})
		s, pairs := c.NewSession(), pairsOf(someKeys(1), "1")
		others := admission.Ticket{Shard: 1, Class: admission.Small, Bytes: 2 << 20}
		more := others
		c.throttle.Open(&others)
		f.will("n1", partBusy)
		testkit.Must(t, s.SetMany(ctx, testBucket, pairs)) // a write that has begun is retried

		c.throttle.Open(&more)
		began, requests := time.Now(), len(f.seenBy(""))
		err := s.SetMany(ctx, testBucket, pairs)
		checkClass(t, "at the limit", err, kv.ErrBusy)
		if sent := len(f.seenBy("")) - requests; sent > 0 || time.Since(began) > 30*time.Millisecond {
			t.Errorf("it was refused after %v and %d requests", time.Since(began), sent)
		}
		c.throttle.Close(&more, true)
		testkit.Must(t, s.SetMany(ctx, testBucket, pairs))
	})
}

// Under congestion, no leader may get to say that it is busy.
func TestABacklogIsRefusedWithoutTheLeader(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 1, shards: 2, replicas: 1})
		f.leaderless = map[sharding.Shard]bool{2: true}
		c := f.coordinator(kv.Limits{})
		s, pairs := c.NewSession(), make([]kv.Pair, 2) // one for each shard
		for _, key := range someKeys(20) {
			pairs[f.m.ShardOfKey(testBucket, key)-1] = kv.Pair{Key: key, Value: make([]byte, 4<<10)}
		}
		var waiting sync.WaitGroup
		for range 300 {
			waiting.Go(func() { testkit.Must(t, s.SetMany(ctx, testBucket, pairs)) })
		}
		time.Sleep(1100 * time.Millisecond)
		checkClass(t, "behind the backlog", s.SetMany(ctx, testBucket, pairs), kv.ErrBusy)
		testkit.Must(t, s.SetMany(ctx, testBucket, pairs[:1]))
		f.mu.Lock()
		f.leaderless = nil
		f.mu.Unlock()
		waiting.Wait()
		if c.throttle.Active() {
			t.Error("the throttle is still active")
		}
	})
}
