package coordinator

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// fillsUp returns a cluster whose first request has a fate, and whose disks are full from the second request on.
func fillsUp(first fate) (*fakeCluster, user) {
	f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
	u := f.client(kv.Limits{})
	join(u)
	f.will("n1", first)
	requests := 0
	f.enter = func(context.Context, sharding.NodeID) {
		requests++
		f.full = f.full || requests == 2
	}
	return f, u
}

func TestAFullShardSettlesAWriteInDoubt(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		for first, want := range map[fate]string{lostAfter: "5", lostBefore: "", lostLater: ""} {
			f, u := fillsUp(first)
			sum, err := u.Increment(ctx, testBucket, "k", 5)
			refused := errors.Is(err, kv.ErrNoSpace) && !errors.Is(err, kv.ErrUnknown) && strings.Contains(err.Error(), "the leader refuses")
			if want == "" && !refused || want != "" && (sum != 5 || err != nil) {
				t.Errorf("fate %d: got %d, %v; want the sum %q, or else the leader's refusal", first, sum, err, want)
			}
			f.arrive()
			if f.data["k"] != want {
				t.Errorf("fate %d: the key holds %q after the late copies, want %q", first, f.data["k"], want)
			}
		}
	})
}

func TestAWriteThatCannotBeCancelledIsRetriedWhenThereIsRoom(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f, u := fillsUp(lostBefore)
		f.noCancel = true
		began := time.Now()
		_, err := u.Increment(ctx, testBucket, "k", 5)
		if !errors.Is(err, kv.ErrUnknown) || !strings.Contains(err.Error(), kv.ErrNoSpace.Error()) || time.Since(began) > time.Second {
			t.Fatalf("got %v after %v, want an unknown outcome for lack of space, at once", err, time.Since(began))
		}
		f.full = false
		if sum, err := u.Retry(ctx, err); sum != 5 || err != nil {
			t.Errorf("the retry returned %d, %v; want 5", sum, err)
		}
	})
}

func TestAFullShardLeavesNoOtherShardInDoubt(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		for first, want := range map[fate]kv.Outcome{partNoSpace: kv.OutcomeNotApplied, lostBefore: kv.OutcomeUnknown} {
			f := newFake(clusterSize{nodes: 3, shards: 2, replicas: 1})
			f.noCancel = true
			keys, began := f.keysOfTwoShards(1), time.Now()
			u := f.client(kv.Limits{})
			f.will(f.leader(1), first, partNoSpace)
			f.will(f.leader(2), lostAfter, lostAfter)
			err := u.SetMany(ctx, testBucket, pairsOf([]string{keys[0][0], keys[1][0]}, "v"))
			batch, ok := errors.AsType[*kv.BatchError](err)
			if !ok || !slices.Equal(batch.Outcomes, []kv.Outcome{want, kv.OutcomeApplied}) || !strings.Contains(err.Error(), kv.ErrNoSpace.Error()) || time.Since(began) > time.Second {
				t.Errorf("got %v after %v, want no space, with the outcomes %v and applied", err, time.Since(began), want)
			}
		}
	})
}
