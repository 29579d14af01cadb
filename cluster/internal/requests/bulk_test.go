package requests

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// queuedReplica applies commands in order, at 100 MB/s and after a round trip.
type queuedReplica struct {
	*fakeReplica
	roundTrip time.Duration

	mu   sync.Mutex
	idle time.Time // when all commands so far are applied
}

func (r *queuedReplica) CountWritten(int) {}

func (r *queuedReplica) Propose(_ context.Context, commands [][]byte) (func(context.Context) []wire.Result, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); r.idle.Before(now) {
		r.idle = now
	}
	var results []wire.Result
	for _, c := range commands {
		r.idle = r.idle.Add(10 * time.Duration(len(c)))
		results = append(results, wire.Result{Outcome: kv.OutcomeApplied})
	}
	done := r.idle.Add(r.roundTrip)
	return func(context.Context) []wire.Result {
		time.Sleep(time.Until(done))
		return results
	}, nil
}

func TestSmallWritesGoAheadOfBulkWrites(t *testing.T) {
	const callers, each, valueBytes = 128, 8, 40 << 10
	for _, roundTrip := range []time.Duration{time.Millisecond / 2, 20 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			s, fake := serving(t, nil)
			r := &queuedReplica{fakeReplica: fake, roundTrip: roundTrip}
			s.cfg.Replica, s.cfg.Meter = func(sharding.Shard) Replica { return r }, noMeter{}
			write := func(bytes int) time.Duration {
				began := time.Now()
				if got := ask(t, s, set(kv.Pair{Key: "k", Value: make([]byte, bytes)})); len(got.Results) != 1 || got.Results[0].Outcome != kv.OutcomeApplied {
					t.Errorf("a write of %d bytes: %+v", bytes, got)
				}
				return time.Since(began)
			}
			load := func() time.Duration {
				began := time.Now()
				var all sync.WaitGroup
				for range callers {
					all.Go(func() {
						for range each {
							write(valueBytes)
						}
					})
				}
				all.Wait()
				return time.Since(began)
			}
			alone, idle := load(), write(1)
			done := make(chan time.Duration, 1)
			go func() { done <- load() }()
			var slowest time.Duration
			for len(done) == 0 {
				slowest = max(slowest, write(1))
			}
			if beside := <-done; slowest > 5*idle || beside*8/10 > alone {
				t.Errorf("round trip %v: a small write takes %v instead of %v, and the load %v instead of %v", roundTrip, slowest, idle, beside, alone)
			}
		})
	}
}

// stuckReplica leads shard 2, but commits nothing.
type stuckReplica struct{ *queuedReplica }

func (stuckReplica) Shard() sharding.Shard { return 2 }

func (stuckReplica) Propose(_ context.Context, commands [][]byte) (func(context.Context) []wire.Result, error) {
	return func(ctx context.Context) []wire.Result {
		<-ctx.Done()
		return slices.Repeat([]wire.Result{{Outcome: kv.OutcomeUnknown}}, len(commands))
	}, nil
}

// Bulk writes to a shard that cannot commit delay neither other requests nor the other parts of their own.
func TestAStuckShardDoesNotBlockBulkWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, fake := serving(t, nil)
		healthy := &queuedReplica{fakeReplica: fake, roundTrip: time.Millisecond}
		replicas := []Replica{1: healthy, 2: stuckReplica{healthy}}
		s.cfg.Replica, s.cfg.Meter = func(shard sharding.Shard) Replica { return replicas[shard] }, noMeter{}
		bulk := set(kv.Pair{Key: "k", Value: make([]byte, bulkWindow)}).Parts[0].Commands
		write := func(shards ...sharding.Shard) wire.PartAnswer {
			q := wire.Request{Op: wire.OpSet, Bucket: 1}
			for _, shard := range shards {
				q.Parts = append(q.Parts, wire.Part{Shard: shard, Commands: slices.Repeat(bulk, 3)})
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			a, err := wire.DecodeAnswer(s.serveWrites(ctx, &q, s.begin(ctx, &q)))
			testkit.Must(t, err)
			return a.Parts[len(shards)-1]
		}
		ask(t, s, set(kv.Pair{Key: "small"}))
		var stuck sync.WaitGroup
		defer stuck.Wait()
		for range 100 {
			stuck.Go(func() { write(2) })
		}
		synctest.Wait()
		for _, shards := range [][]sharding.Shard{{1}, {2, 1}} {
			began := time.Now()
			got := write(shards...)
			if len(got.Results) != 3 || got.Results[2].Outcome != kv.OutcomeApplied {
				t.Errorf("a write to the shards %v: shard 1 answers %+v", shards, got)
			}
			if took := time.Since(began); len(shards) == 1 && took > 100*time.Millisecond {
				t.Errorf("a write to the healthy shard takes %v", took)
			}
		}
	})
}

type noMeter struct{}

func (noMeter) Parts(wire.Op, Outcome, time.Duration, Size, bool) {}
func (noMeter) Batch(wire.Op, Outcome, time.Duration)             {}
