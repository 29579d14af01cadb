package coordinator

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// reroutes returns the coordinator of a node that reroutes a request, and its map, or nil if it does not.
func (f *fakeCluster) reroutes(node sharding.NodeID, q *wire.Request) (*Coordinator, *sharding.Map) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.m.Lanes == 0 || q.Epoch != f.m.Epoch || f.shown == nil || !f.foreign(q) {
		return nil, nil
	}
	f.lossy = true // a command may be applied in some of its shards only
	if f.rerouting == nil {
		f.rerouting = make(map[sharding.NodeID]*Coordinator)
	}
	if f.rerouting[node] == nil {
		f.rerouting[node] = f.node(node, kv.Limits{})
	}
	f.rerouting[node].UseMap(f.visible())
	if f.shown != nil {
		f.rerouting[node].UseChild(f.shown, f.m.Groups[len(f.m.Groups)-1].Born)
	}
	return f.rerouting[node], f.visible()
}

// foreign reports whether a request has keys that the addressed shards don't own.
func (f *fakeCluster) foreign(q *wire.Request) bool {
	for i := range q.Parts {
		p := &q.Parts[i]
		if q.Op == wire.OpList && f.m.GroupOf(sharding.SlotOf(p.Cursor)).Shard != p.Shard {
			return true
		}
		keys := p.Keys
		for _, c := range p.Commands {
			for _, w := range f.writesOf(c) {
				keys = append(keys, w.key)
			}
		}
		if slices.ContainsFunc(keys, func(key string) bool { return f.m.ShardOfKey(testBucket, key) != p.Shard }) {
			return true
		}
	}
	return false
}

func TestReroutingPassesOnTheRefusalOfASharedRequest(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		const calls = 20
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		f.beginSplit()
		f.hidesChild = true
		f.separates, f.slowly = 2, 100*time.Millisecond
		u, keys := f.client(kv.Limits{}), someKeys(10)
		join(u)
		var callers sync.WaitGroup
		for i := range calls {
			callers.Go(func() { testkit.Must(t, u.SetMany(ctx, testBucket, pairsOf(keys, strconv.Itoa(i)))) })
		}
		callers.Wait()
		shared := slices.DeleteFunc(f.callsSeen(), func(n int) bool { return n == 1 })
		if len(shared) != 1 || len(f.applied) != calls*len(keys) {
			t.Errorf("%d shared requests and %d writes, want 1 and %d", len(shared), len(f.applied), calls*len(keys))
		}
	})
}

// A command may have keys of a shard and its new child. While one of them has no leader, the
// outcome of the command is unknown. Later the command is completed, and nothing is applied twice.
func TestReroutedCommandsAreAppliedInParts(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
		f.beginSplit()
		f.hidesChild = true
		u := f.client(kv.Limits{})
		keys := someKeys(40)
		testkit.Must(t, u.SetMany(ctx, testBucket, pairsOf(keys, "1")))
		f.leaderless = map[sharding.Shard]bool{2: true}
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		err := u.SetMany(brief, testBucket, pairsOf(keys, "2"))
		var batch *kv.BatchError
		if !errors.As(err, &batch) || slices.Contains(batch.Outcomes, kv.OutcomeNotApplied) || len(f.applied) <= len(keys) {
			t.Fatalf("%v, and %d writes were applied: want the outcomes unknown, and some", err, len(f.applied))
		}
		f.leaderless = nil
		_, err = u.Retry(ctx, err)
		testkit.Must(t, err)
		for _, key := range keys {
			if n := f.count(write{key, "2"}); n != 1 {
				t.Errorf("key %q was set %d times", key, n)
			}
		}
		if len(f.problems) > 0 {
			t.Error(errors.Join(f.problems...))
		}
	})
}
