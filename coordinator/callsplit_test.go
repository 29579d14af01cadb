package coordinator

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestReroutedItemsAreOfOneMoment: keys of one slot are changed together while ItemsAtOnce reads them in several pages. It
// must return kv.ErrConflict, or all keys as of one moment, also if a node reroutes the read.
func TestReroutedItemsAreOfOneMoment(t *testing.T) {
	for name, split := range map[string]bool{"unsplit": false, "split": true} {
		f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
		if split {
			f.beginSplit()
			f.hidesChild = true
		}
		f.pageKeys = 1
		var keys []string
		for i := 0; len(keys) < 3; i++ {
			key := fmt.Sprint("key ", i)
			if sharding.SlotOf(sharding.HashString(testBucket, key)) == sharding.Slots-77 {
				keys = append(keys, key)
				f.data[key], f.versions[key] = "old", 5
			}
		}
		u := f.client(kv.Limits{})
		f.enter = func(context.Context, sharding.NodeID) {
			if len(f.requests) == 2 { // the first key has been read
				for _, key := range keys {
					f.data[key], f.versions[key] = "new", 9
				}
			}
		}
		items, err := u.reader.(*Coordinator).ItemsAtOnce(t.Context(), testBucket, keys)
		if errors.Is(err, kv.ErrConflict) {
			continue
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for i, item := range items {
			if string(item.Value) != string(items[0].Value) {
				t.Errorf("%s: key %d is %q, key 0 is %q: they were always changed together", name, i, item.Value, items[0].Value)
			}
		}
	}
}

func TestRemovalsAreCountedOnceDespiteANewMap(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
		f.splitShard()
		u := f.client(kv.Limits{})
		keys := someKeys(40)
		testkit.Must(t, u.SetMany(ctx, testBucket, pairsOf(keys, "1")))
		f.leaderless = map[sharding.Shard]bool{2: true}
		f.fetchMap = func(context.Context, uint64) (*sharding.Map, error) { return nil, nil } // slow
		c := u.reader.(*Coordinator)
		go func() {
			time.Sleep(time.Second) // shard 1 has removed its keys
			f.mu.Lock()
			f.change()
			newer := f.m
			f.mu.Unlock()
			c.UseMap(newer)
			f.mu.Lock()
			f.leaderless = nil
			f.mu.Unlock()
		}()
		n, err := u.Remove(ctx, testBucket, keys)
		if err != nil || n != len(keys) {
			t.Errorf("%d of %d keys were removed: %v", n, len(keys), err)
		}
	})
}

// TestRemovalsAreCountedOnceIfAMapLacksTheChild: a node's coordinator knows the child of a split before the map does
// (UseChild). It must not forget the child when the map changes for another reason.
func TestRemovalsAreCountedOnceIfAMapLacksTheChild(t *testing.T) {
	within(t, func(t *testing.T, ctx context.Context) {
		f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
		u := f.client(kv.Limits{})
		c := u.reader.(*Coordinator)
		keys := someKeys(40)
		testkit.Must(t, u.SetMany(ctx, testBucket, pairsOf(keys, "1")))
		f.mu.Lock()
		f.beginSplit()
		reserved := f.shown
		f.requests = nil // the fake cluster publishes the child at every fifth request
		f.mu.Unlock()
		c.UseMap(reserved)
		c.UseChild(reserved, f.m.Groups[1].Born)
		f.leaderless = map[sharding.Shard]bool{2: true}
		go func() {
			time.Sleep(time.Microsecond) // shard 1 has removed its keys
			f.mu.Lock()
			if f.shown == nil {
				t.Error("published too early for this test")
				f.mu.Unlock()
				return
			}
			later, all := *f.shown, *f.m
			later.Epoch++
			all.Epoch++
			f.shown, f.m = &later, &all
			f.requests, f.leaderless = nil, nil
			f.mu.Unlock()
			c.UseMap(&later)
		}()
		n, err := u.Remove(ctx, testBucket, keys)
		if err != nil || n != len(keys) {
			t.Errorf("%d of %d keys were removed: %v", n, len(keys), err)
		}
	})
}
