package coordinator

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// Each of the newest unknown writes can be retried, however many calls have followed it.
func TestABusyClientKeepsItsUnknownWrites(t *testing.T) {
	testkit.SkipIfShort(t)
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		c := f.coordinator(kv.Limits{})
		p := c.NewSessions()
		first := p.choose()
		first.client.Store(math.MaxUint64) // sessions must differ whichever bits the ID has
		var failed []error
		for i := range heldCalls {
			failed = append(failed, f.fails(t, user{c, first}, fmt.Sprint(i)))
			for range codec.MaxOpenCalls + 1 {
				w := new(writeCall)
				testkit.Must(t, p.all[p.current].number(ctx, w)) // even callers that chose the session long ago
				w.session.finish(w)
			}
		}
		for i, err := range failed {
			_, err = p.Retry(ctx, err)
			f.arrive()
			if n := f.count(write{fmt.Sprint(i), "first"}); err != nil || n != 1 {
				t.Fatalf("write %d was applied %d times, and its retry returned %v", i, n, err)
			}
		}
		if n := len(p.all); n > heldCalls+1 {
			t.Errorf("%d sessions for %d unknown writes", n, heldCalls)
		}
	})
}

func TestADividedWriteCanBeRetried(t *testing.T) {
	const half = codec.MaxCallResults
	changes := make([]kv.Change, 2*half) // each one fills a command
	for i := range changes {
		changes[i] = kv.Change{Key: "k", Do: kv.ChangeSet, Value: fmt.Appendf(nil, "%10d", i)}
	}
	for answered := range 2 {
		within(t, func(t *testing.T, ctx context.Context) {
			f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
			u := f.client(smallEntries)
			f.will("n1", slices.Repeat([]fate{served}, answered)...)
			f.will("n1", slices.Repeat([]fate{lostLater}, 1000)...)
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			failed := u.ChangeMany(brief, testBucket, changes)
			checkClass(t, "the write", failed, kv.ErrUnknown)
			f.heal()
			_, err := u.Retry(ctx, failed)
			f.arrive()

			sent := (answered + 1) * half
			if len(f.applied) != sent {
				t.Errorf("%d changes were applied, want %d", len(f.applied), sent)
			}
			if sent == len(changes) {
				testkit.Must(t, err)
				return
			}
			want := slices.Concat(slices.Repeat([]kv.Outcome{kv.OutcomeApplied}, half), slices.Repeat([]kv.Outcome{kv.OutcomeNotApplied}, half))
			if batch, ok := errors.AsType[*kv.BatchError](err); !ok || !slices.Equal(batch.Outcomes, want) || errors.Is(err, kv.ErrUnknown) {
				t.Errorf("got %v, want the first half applied and the second not", err)
			}
		})
	}
}

// The caller may already have written something else to a key that was reported as not applied.
func TestALostRetryThroughANodeStartsNothing(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 3, replicas: 2})
		f.leaderless = map[sharding.Shard]bool{2: true}
		keys, node := f.keysOf(1, 2), f.node("n3", kv.Limits{})
		f.will(f.leader(1), slices.Repeat([]fate{lostLater}, 1000)...)
		lose := false
		s := f.coordinator(kv.Limits{}).Through(func(ctx context.Context, method byte, request []byte) ([]byte, error) {
			switch {
			case method != wire.MethodBatch:
				return node.ServeBuckets(ctx, request)
			case lose:
				lose = false
				return nil, transport.ErrLost
			}
			return node.ServeBatch(ctx, request)
		}).NewSession()
		brief, cancel := context.WithTimeout(ctx, time.Nanosecond) // one round
		defer cancel()
		failed := s.SetMany(brief, testBucket, pairsOf(keys, "old"))
		batch, _ := errors.AsType[*kv.BatchError](failed)
		if batch == nil || !slices.Equal(batch.Outcomes, []kv.Outcome{kv.OutcomeUnknown, kv.OutcomeNotApplied}) {
			t.Fatalf("got %v, want one key unknown and one not applied", failed)
		}
		f.heal()
		f.leaderless, lose = nil, true
		_, err := s.Retry(ctx, failed)
		f.arrive()
		if errors.Is(err, kv.ErrUnknown) || f.data[keys[0]] != "old" || f.data[keys[1]] != "" {
			t.Errorf("the retry returned %v and left %q, want only the first key", err, f.data)
		}
	})
}

func TestRetrySettlesADeletionWhoseCountIsLost(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		f.data["k"] = "old"
		// The first call gets a client ID. The hanging one uses up the time for waiting, so after the refusals, the client only settles the write.
		fates := append([]fate{served, lostAfter, hungBefore}, slices.Repeat([]fate{refusedCall}, busyRetries+1)...)
		u := f.through(kv.Limits{}, fates, f.node("n1", kv.Limits{}))
		u.reader.(*Through).c.cfg.AttemptTimeout = callTime // it waits for busy nodes during half of its time
		_, failed := u.Change(ctx, testBucket, []kv.Change{{Key: "k", Do: kv.ChangeDelete}})
		if !errors.Is(failed, errNoCount) {
			t.Fatalf("got %v, want %v", failed, errNoCount)
		}
		_, err := u.Retry(ctx, failed)
		if err != nil || len(f.data) != 0 || len(f.applied) != 1 {
			t.Errorf("got %v, the data %v and the writes %v, want nil and one deletion", err, f.data, f.applied)
		}
	})
}
