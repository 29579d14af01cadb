package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// smallEntries splits a part into several commands, of two or three pairs each.
var smallEntries = kv.Limits{EntryBytes: kv.CommandOverhead + 50}

// drawCluster draws a cluster and the way to access it: with a client's coordinator, a node's, or
// through nodes.
func drawCluster(t *rapid.T, fates, onTheWay []fate, each int) (*fakeCluster, user) {
	nodes := rapid.IntRange(1, 4).Draw(t, "nodes")
	f := newFake(clusterSize{nodes: nodes, shards: rapid.IntRange(1, 6).Draw(t, "shards"), replicas: rapid.IntRange(1, 3).Draw(t, "replicas")})
	f.leads = rapid.IntRange(0, 2).Draw(t, "leads")
	f.hurry = rapid.IntRange(0, 3).Draw(t, "hurry")
	f.pageKeys = rapid.IntRange(0, 3).Draw(t, "keys of a page")
	for range rapid.IntRange(0, 3).Draw(t, "splits before") {
		f.splitShard()
	}
	for i := range nodes {
		id := sharding.NodeID(fmt.Sprintf("n%d", i+1))
		f.will(id, rapid.SliceOfN(rapid.SampledFrom(fates), 0, each).Draw(t, "fates of "+string(id))...)
	}
	switch rapid.SampledFrom([]string{"client", "node", "through"}).Draw(t, "by") {
	case "client":
		return f, f.client(smallEntries)
	case "node":
		c := f.node("n1", smallEntries)
		return f, user{c, c.NewSession()}
	default:
		through := rapid.SliceOfN(rapid.SampledFrom(onTheWay), 0, 3).Draw(t, "fates of nodes in between")
		return f, f.through(smallEntries, through, f.node("n1", smallEntries), f.node("n2", kv.Limits{}))
	}
}

// onTheWay are the fates of calls to a coordinating node. After those in harmlessOnTheWay, another
// node succeeds.
var (
	onTheWay         = append([]fate{refusedCall, deniedCall, hungBefore}, harmlessOnTheWay...)
	harmlessOnTheWay = []fate{served, notSent, lostBefore, lostAfter, failedBefore, failedAfter, garbage}
)

// inFakeTime checks a property in synctest bubbles, where waiting takes no real time.
func inFakeTime(t *testing.T, property func(t *rapid.T)) {
	rapid.Check(t, func(t *rapid.T) { rapid.SyncTest(t, property) })
}

func allFates() (all []fate) {
	for x := served; x <= lastFate; x++ {
		all = append(all, x)
	}
	return all
}

// drawKeys draws a batch's keys. There are few different ones, so that many occur twice, and the
// empty key and missing ones are among them.
func drawKeys(t *rapid.T) []string {
	names := []string{"", "ä", "x"}
	for i := range 12 {
		names = append(names, fmt.Sprintf("key-%d", i))
	}
	return rapid.SliceOfN(rapid.SampledFrom(names), 0, 24).Draw(t, "keys")
}

// timed runs a call with a deadline, and fails the test if the call exceeds it.
func timed(t *rapid.T, call func(ctx context.Context)) {
	allowed := time.Duration(rapid.SampledFrom([]int{0, 1, 10, 100, 10_000, 600_000}).Draw(t, "milliseconds")) * time.Millisecond
	ctx, cancel := context.WithTimeout(context.Background(), allowed)
	defer cancel()
	began := time.Now()
	call(ctx)
	if took := time.Since(began); took > allowed {
		t.Fatalf("the call took %v, allowed were %v", took, allowed)
	}
}

func (f *fakeCluster) noProblems(t *rapid.T) {
	if len(f.problems) > 0 {
		t.Fatalf("nodes were sent what they must not be: %v", errors.Join(f.problems...))
	}
}

// checkRead compares a read's answer with the data.
func (f *fakeCluster) checkRead(ctx context.Context, t *rapid.T, c user, keys []string) error {
	if rapid.Bool().Draw(t, "exists only") {
		there, err := c.Exists(ctx, testBucket, keys)
		if err != nil {
			return err
		}
		for i, key := range keys {
			if _, want := f.data[key]; there[i] != want || len(there) != len(keys) {
				t.Fatalf("position %d of %q: exists is %v, want %v", i, keys, there[i], want)
			}
		}
		return nil
	}
	pairs, err := c.GetMany(ctx, testBucket, keys)
	if err != nil {
		return err
	}
	if len(pairs) != len(keys) {
		t.Fatalf("%d answers to %d keys", len(pairs), len(keys))
	}
	for i, key := range keys {
		want, there := f.data[key]
		switch p := pairs[i]; {
		case there != (p != nil):
			t.Fatalf("position %d of %q is %v, want %q, %v", i, keys, p, want, there)
		case there && (p.Key != key || string(p.Value) != want):
			t.Fatalf("position %d of %q is %q: %q, want %q", i, keys, p.Key, p.Value, want)
		}
	}
	return nil
}

// A read answers every position correctly, or fails as a whole in time, with an error that tells
// the caller what to do.
func TestReadsAreRightOrFail(t *testing.T) {
	inFakeTime(t, func(t *rapid.T) {
		f, c := drawCluster(t, allFates(), onTheWay, 6)
		for i, key := range drawKeys(t) {
			f.data[key] = fmt.Sprint("value ", i)
		}
		keys := drawKeys(t)
		timed(t, func(ctx context.Context) {
			err := f.checkRead(ctx, t, c, keys)
			if err != nil && !isOneOf(err, kv.ErrUnavailable, kv.ErrBusy, kv.ErrInvalid, kv.ErrAccessDenied) || errors.Is(err, kv.ErrUnknown) {
				t.Fatalf("a read failed with %v", err)
			}
		})
		f.noProblems(t)
	})
}

// A list returns every key once, despite temporary faults.
func TestListsAreWhole(t *testing.T) {
	inFakeTime(t, func(t *rapid.T) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		f, c := drawCluster(t, harmlessToReads, []fate{served}, 6)
		for _, key := range drawKeys(t) {
			f.data[key] = "value"
		}
		var got []string
		pages := 0
		for cursor := uint64(0); ; pages++ {
			keys, next, err := c.List(ctx, testBucket, cursor)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, keys...)
			if next == 0 {
				break
			}
			cursor = next
		}
		want := slices.Sorted(maps.Keys(f.data))
		slices.Sort(got)
		if !slices.Equal(got, want) || pages > 0 {
			t.Fatalf("listed %q on %d pages, want %q on one", got, pages+1, want)
		}
		f.noProblems(t)
	})
}

func isOneOf(err error, classes ...error) bool {
	return slices.ContainsFunc(classes, func(class error) bool { return errors.Is(err, class) })
}
