package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Reads of many callers share requests, and each gets its own keys' values.
func TestSmallReadsShareRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		f.slowly = time.Millisecond
		const callers = 50
		g := NewGatewayReader(f.coordinator(kv.Limits{}).Reader)
		_, err := g.pairs(t.Context(), testBucket, []string{"none"}) // fetches the map
		testkit.Must(t, err)
		for i := range callers {
			f.data[fmt.Sprintf("key-%d", i)] = fmt.Sprint(i)
		}
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				keys := []string{fmt.Sprintf("key-%d", i), "none", fmt.Sprintf("key-%d", (i+1)%callers)}
				got, err := g.pairs(t.Context(), testBucket, keys)
				testkit.Must(t, err)
				if len(got) != 3 || got[1] != nil || got[0].Key != keys[0] || string(got[0].Value) != fmt.Sprint(i) || string(got[2].Value) != fmt.Sprint((i+1)%callers) {
					t.Errorf("caller %d read %v", i, got)
				}
			})
		}
		all.Wait()
		if sent := len(f.seenBy("")) - 1; sent != requestsAtOnce+1 {
			t.Errorf("%d requests were sent for %d callers, want %d", sent, callers, requestsAtOnce+1)
		}
		synctest.Wait() // until the last read has ended
	})
}

// A caller that leaves, or whose keys are refused, does not affect the others.
func TestGatheredCallersAreApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		f.slowly = 10 * time.Millisecond
		f.data["a"] = "1"
		g := NewGatewayReader(f.coordinator(kv.Limits{KeyBytes: 10}).Reader)
		read := func(ctx context.Context, key string) error {
			_, err := g.pairs(ctx, testBucket, []string{key})
			return err
		}
		short, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
		var all sync.WaitGroup
		for i := range 10 {
			all.Go(func() {
				time.Sleep(time.Duration(i) * time.Microsecond) // the first two are in progress, the others wait
				switch i {
				case 4:
					if err := read(short, "a"); !errors.Is(err, kv.ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("who left got %v", err)
					}
				case 5:
					if err := read(t.Context(), "a key too long"); !errors.Is(err, kv.ErrTooLarge) {
						t.Errorf("a long key: %v", err)
					}
				default:
					testkit.Must(t, read(t.Context(), "a"))
				}
			})
		}
		all.Wait()

		// All callers leave a read that would never end.
		f.slowly = time.Hour
		short, cancel = context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
		for range 5 {
			all.Go(func() { _ = read(short, "a") })
		}
		all.Wait()
		synctest.Wait()
		synctest.Wait() // until the last read has ended
	})
}

// A shard without a majority, or an unresponsive node, delays only reads that need it.
func TestUnavailableShardsDelayOnlyTheirReads(t *testing.T) {
	for name, fail := range map[string]func(f *fakeCluster){
		"no majority": func(f *fakeCluster) { f.leaderless = map[sharding.Shard]bool{1: true} },
		"a node hangs": func(f *fakeCluster) {
			hung := f.leader(1)
			f.enter = func(ctx context.Context, node sharding.NodeID) {
				if node == hung {
					<-ctx.Done()
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(clusterSize{nodes: 5, shards: 5, replicas: 1})
				f.slowly = time.Millisecond
				keys := f.keysOf(1, 2, 3, 4, 5)
				for _, key := range keys {
					f.data[key] = key
				}
				fail(f)
				g := NewGatewayReader(f.node("n5", kv.Limits{}).Reader)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				var all sync.WaitGroup
				for range 4 {
					all.Go(func() {
						got, err := g.pairs(ctx, testBucket, keys)
						unread, ok := errors.AsType[*UnreadError](err)
						if !ok || !slices.Equal(unread.Keys, []int{0}) || !errors.Is(err, kv.ErrUnavailable) {
							t.Fatalf("a read of all shards: %v, want only the first key unread", err)
						}
						for i, p := range got {
							if (p == nil) != (i == 0) {
								t.Errorf("a read of all shards has %v at %d", p, i)
							}
						}
					})
					all.Go(func() {
						for ctx.Err() == nil {
							if _, err := g.Items(ctx, testBucket, keys[:1]); !errors.Is(err, kv.ErrUnavailable) {
								t.Errorf("a read of the shard: %v", err)
							}
						}
					})
				}
				for range 1000 {
					for _, key := range keys[1:] {
						began := time.Now()
						got, err := g.pairs(ctx, testBucket, []string{key})
						testkit.Must(t, err)
						if took := time.Since(began); took > 3*f.slowly || string(got[0].Value) != key {
							t.Fatalf("key %q of another shard: %v after %v", key, got[0], took)
						}
					}
				}
				all.Wait()
			})
		})
	}
}

// pairs reads keys with States, and returns the pairs of those that exist.
func (g *GatewayReader) pairs(ctx context.Context, bucket uint64, keys []string) ([]*kv.Pair, error) {
	states, err := g.States(ctx, bucket, keys, WithValue, nil)
	var found []*kv.Pair
	for i, s := range states {
		found = append(found, nil)
		if s.Version != 0 {
			found[i] = &kv.Pair{Key: keys[i], Value: s.Value}
		}
	}
	return found, err
}
