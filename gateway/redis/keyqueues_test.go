package redis

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/gateway/redis/values"
	"github.com/manykv/manykv/kv"
)

// hotPair is a pair that many clients change. Some nodes are closer to it than others.
type hotPair struct {
	mu       sync.Mutex
	version  uint64
	attempts int
}

// nearPair is the pair as seen by one node.
type nearPair struct {
	*hotPair
	reads, commits time.Duration // how long they take
}

func (p nearPair) ItemsAtOnce(context.Context, uint64, []string) ([]*kv.Item, error) {
	time.Sleep(p.reads / 2)
	defer time.Sleep(p.reads / 2)
	p.mu.Lock()
	defer p.mu.Unlock()
	return []*kv.Item{{Version: p.version}}, nil
}

func (p nearPair) Versions(context.Context, uint64, []string) ([]uint64, error) {
	return nil, kv.ErrUnavailable // a single read needs no confirmation
}

func (p nearPair) Change(_ context.Context, _ uint64, changes []kv.Change) (uint64, error) {
	time.Sleep(p.commits)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.attempts++
	if changes[0].Version != p.version {
		return 0, kv.ErrConflict
	}
	p.version++
	return p.version, nil
}

func (nearPair) ChangeEach(context.Context, uint64, []coordinator.ChangeSet) {}

func touch(v *values.View) bool {
	v.Pairs[0].Replace(nil)
	return true
}

// TestKeyQueuesAreFair: clients of three nodes change the same key continuously. All make progress, although one node is
// always faster.
func TestKeyQueuesAreFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pair := &hotPair{version: 1}
		var nodes [3]*Server
		for i := range nodes {
			away := time.Duration(i) * 500 * time.Microsecond
			p := nearPair{pair, 200*time.Microsecond + away, 2*time.Millisecond + away}
			nodes[i] = &Server{keyQueues: newKeyQueues(), cfg: Config{Limits: kv.Limits{}.WithDefaults(), Store: Store{State: p, Change: p}}}
		}
		const (
			clients = 64
			lasts   = 10 * time.Second
			longest = 3 * time.Second
		)
		var mu sync.Mutex
		var made [len(nodes)]int
		var all sync.WaitGroup
		end := time.Now().Add(lasts)
		for i := range clients {
			all.Go(func() {
				for time.Now().Before(end) {
					ctx, cancel := context.WithTimeout(t.Context(), longest)
					err := nodes[i%len(nodes)].atomically(ctx, 1, []string{"hot"}, []string{"hot"}, touch)
					cancel()
					if err != nil {
						t.Errorf("a client of node %d after %v: %v", i%len(nodes), longest, err)
					}
					mu.Lock()
					made[i%len(nodes)]++
					mu.Unlock()
					time.Sleep(200 * time.Microsecond) // the time until the client's next command
				}
			})
		}
		all.Wait()
		sum := made[0] + made[1] + made[2]
		t.Logf("changes made by each node: %v, with %d attempts", made, pair.attempts)
		if uint64(sum) != pair.version-1 || sum < 2500 || min(made[0], made[1], made[2]) < sum/20 || pair.attempts > 3*sum {
			t.Errorf("%d changes, %v by each node, after %d attempts, and version %d", sum, made, pair.attempts, pair.version)
		}
		time.Sleep(longestPause) // the last pause
	})
}

// A call that gives up leaves the queue, and a call without competition never joins one.
func TestKeyQueuesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newKeyQueues()
		one, two := all.of(1, []string{"a", "b", "a"}), all.of(1, []string{"b", "c"})
		if two.all.contended(two.bucket, two.keys) || !one.take(t.Context()) || !two.all.contended(two.bucket, two.keys) {
			t.Fatal("b is contended before another call has taken it, or is not afterwards")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if two.awaitRetry(ctx, time.Millisecond) || two.taken {
			t.Error("b was given to two calls")
		}
		if !one.awaitRetry(t.Context(), time.Millisecond) || one.awaitRetry(ctx, time.Second) || one.taken {
			t.Error("a call that gave up holds the queue")
		}
		began := time.Now()
		if !one.take(t.Context()) || !one.awaitRetry(t.Context(), time.Hour) || time.Since(began) > longestPause {
			t.Errorf("after a slow commit a call has paused for %v", time.Since(began))
		}
		one.end(false, 0)
		p := nearPair{hotPair: &hotPair{version: 1}}
		s := &Server{keyQueues: all, cfg: Config{Limits: kv.Limits{}.WithDefaults(), Store: Store{State: p, Change: p}}}
		for range 2 * lastBurst {
			if err := s.atomically(t.Context(), 1, []string{"a"}, []string{"a"}, touch); err != nil {
				t.Fatal(err)
			}
		}
		if !two.take(t.Context()) {
			t.Error("a queue was not left")
		}
		if err := s.atomically(ctx, 1, []string{"b"}, []string{"b"}, touch); !errors.Is(err, errConflicts) {
			t.Errorf("who waits until time is up: %v", err)
		}
	})
}

// TestEachKeyHasItsOwnQueue: a call that holds a queue, for example because its shard is unavailable, does not delay calls
// for other keys.
func TestEachKeyHasItsOwnQueue(t *testing.T) {
	all := newKeyQueues()
	held := all.of(1, []string{"held"})
	if !held.take(t.Context()) {
		t.Fatal("a free queue was not taken")
	}
	for i := range 20 * paceCount {
		if all.contended(1, []string{strconv.Itoa(i)}) {
			t.Fatalf("key %d waits for another key", i)
		}
	}
	if !all.contended(1, []string{"held"}) {
		t.Error("a key does not wait for itself")
	}
	held.end(false, 0)
	if len(all.queues) > 0 {
		t.Errorf("%d queues without calls", len(all.queues))
	}
}
