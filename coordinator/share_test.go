package coordinator

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// briefWait is what a call may wait for others while the node has no queue.
const briefWait = time.Millisecond

// sharingRig is a client of one node with four shards, each of which has one key whose value is that key.
type sharingRig struct {
	*fakeCluster
	t    *testing.T
	user user
	keys []string // one key of each of the shards 1 to 4
}

// newSharingRig returns a rig whose client has learnt the distance of each shard.
func newSharingRig(t *testing.T, delays ...time.Duration) *sharingRig {
	f := newFake(clusterSize{nodes: 1, shards: 4, replicas: 1})
	r := &sharingRig{fakeCluster: f, t: t, user: f.client(kv.Limits{}), keys: f.keysOf(1, 2, 3, 4)}
	for i, key := range r.keys {
		f.setDelay(delays[i%len(delays)], sharding.Shard(i+1))
		testkit.Must(t, r.user.SetMany(t.Context(), testBucket, pairsOf([]string{key}, key)))
		r.read(t.Context(), key)
	}
	return r
}

// read checks the values of some keys, and returns how long that took.
func (r *sharingRig) read(ctx context.Context, keys ...string) time.Duration {
	began := time.Now()
	pairs, err := r.user.GetMany(ctx, testBucket, keys)
	if err != nil && r.t.Context().Err() == nil {
		r.t.Errorf("read of %q: %v", keys, err)
	}
	for i, p := range pairs {
		if p == nil || string(p.Value) != keys[i] {
			r.t.Errorf("key %q is %v", keys[i], p)
		}
	}
	return time.Since(began)
}

// keepReading makes callers read a key until the test ends, whatever the result. They begin at different moments.
func (r *sharingRig) keepReading(callers int, key string) {
	var all sync.WaitGroup
	r.t.Cleanup(all.Wait)
	for i := range callers {
		all.Go(func() {
			time.Sleep(time.Duration(i) * 130 * time.Microsecond)
			for r.t.Context().Err() == nil {
				_, _ = r.user.GetMany(r.t.Context(), testBucket, []string{key})
			}
		})
	}
}

// hangWhenShared makes a shard stop answering, beginning with the first request that it shares with another shard.
// Which calls share a request at a given time depends on the scheduler.
func (r *sharingRig) hangWhenShared(shard, other sharding.Shard) (hangs *atomic.Bool) {
	hangs = new(atomic.Bool)
	c := r.user.reader.(*Coordinator)
	c.router.Call = func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
		q, err := wire.DecodeRequest(request)
		asks := func(s sharding.Shard) bool {
			return slices.ContainsFunc(q.Parts, func(p wire.Part) bool { return p.Shard == s })
		}
		if err == nil && asks(shard) && asks(other) {
			r.setDelay(time.Hour, shard)
			hangs.Store(true)
		}
		return r.call(ctx, node, method, request)
	}
	return hangs
}

// slowReads reads keys repeatedly, and returns the times of the reads that exceeded a limit.
func (r *sharingRig) slowReads(times int, limit time.Duration, keys ...string) (slow []time.Duration) {
	for range times {
		if took := r.read(r.t.Context(), keys...); took > limit {
			slow = append(slow, took)
		}
	}
	return slow
}

func TestBatchesOfDifferentShardsShareARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, 500*time.Microsecond)
		before := len(r.seenBy(""))
		var all sync.WaitGroup
		for i := range 40 {
			all.Go(func() { r.read(t.Context(), r.keys[i%4], r.keys[i%3], r.keys[i%4]) })
		}
		all.Wait()
		if sent := len(r.seenBy("")) - before; sent != requestsAtOnce+1 {
			t.Errorf("%d requests for 40 batches, want %d", sent, requestsAtOnce+1)
		}
	})
}

func TestALoneCallerNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 500 * time.Microsecond
		r := newSharingRig(t, delay)
		if slow := r.slowReads(100, delay, r.keys...); len(slow) > 0 {
			t.Errorf("reads took %v, want %v", slow, delay)
		}
	})
}

func TestNoCallWaitsForALongLink(t *testing.T) {
	const roundTrip = 40 * time.Millisecond
	for name, call := range map[string]func(r *sharingRig){
		"reads": func(r *sharingRig) { r.read(r.t.Context(), r.keys...) },
		"writes": func(r *sharingRig) {
			testkit.Must(r.t, r.user.SetMany(r.t.Context(), testBucket, pairsOf(r.keys, "1")))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newSharingRig(t, roundTrip)
			var all sync.WaitGroup
			for i := range 8 {
				all.Go(func() {
					for range 20 {
						time.Sleep(time.Duration(i) * time.Millisecond)
						began := time.Now()
						call(r)
						if took := time.Since(began); took > roundTrip+briefWait {
							t.Errorf("%s: a call took %v, want one round trip of %v", name, took, roundTrip)
						}
					}
				})
			}
			all.Wait()
		})
	}
}

func TestNearShardsDoNotWaitForDistantOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const near, far = time.Millisecond, 25 * time.Millisecond
		r := newSharingRig(t, near, near, near, far)
		r.keepReading(8, r.keys[3])
		r.keepReading(8, r.keys[1])
		if slow := r.slowReads(200, near+briefWait, r.keys[0]); len(slow) > 0 {
			t.Errorf("reads of a near shard took %v", slow)
		}
	})
}

// A read may be in a request with a shard that has just stopped answering. It recovers quickly, and only once.
func TestAShardThatHangsDelaysOtherReadsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = time.Millisecond
		r := newSharingRig(t, delay)
		hangs := r.hangWhenShared(4, 1)
		r.keepReading(8, r.keys[3])
		r.keepReading(2, r.keys[1])
		var slow []time.Duration
		// Without varying pauses, the callers can settle into a rhythm in which these shards never share a request.
		for pause := time.Duration(0); !hangs.Load(); pause += 7 * time.Microsecond {
			if pause > 10*delay {
				t.Fatal("the two shards never shared a request")
			}
			time.Sleep(pause)
			slow = append(slow, r.slowReads(1, delay+briefWait, r.keys[0])...)
		}
		slow = append(slow, r.slowReads(2500, delay+briefWait, r.keys[0])...) // beyond the others' first attempt
		if len(slow) != 1 || slow[0] > minReadTimeout+2*delay+briefWait {
			t.Errorf("the slow reads of another shard took %v, want one of about %v", slow, minReadTimeout)
		}
	})
}

func TestAReadWithLittleTimeDoesNotDependOnOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = time.Millisecond
		r := newSharingRig(t, delay)
		r.keepReading(8, r.keys[3])
		time.AfterFunc(10*delay, func() { r.setDelay(time.Hour, 4) })
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), minReadTimeout)
			r.read(ctx, r.keys[0])
			cancel()
		}
	})
}

// Like a released node, the fake does not cut large parts short.
func TestLargeValuesDoNotFailOrDelayOtherReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = time.Millisecond
		r := newSharingRig(t, delay)
		large := strings.Repeat("x", 2*maxSharedAnswerBytes)
		r.data["large"] = large
		r.limitAnswers()
		r.keepReading(8, r.keys[1])
		var all sync.WaitGroup
		all.Go(func() {
			time.Sleep(10 * delay)
			for range 20 {
				pairs, err := r.user.GetMany(t.Context(), testBucket, []string{"large"})
				if err != nil || string(pairs[0].Value) != large {
					t.Errorf("the read of the large value failed: %v", err)
				}
			}
		})
		if slow := r.slowReads(100, 2*delay+briefWait, r.keys[0]); len(slow) > 0 {
			t.Errorf("small reads took %v", slow)
		}
		all.Wait()
		shared := 0
		for _, s := range r.seenBy("") {
			if len(s.q.Parts) > 1 && slices.ContainsFunc(s.q.Parts, func(p wire.Part) bool { return slices.Contains(p.Keys, "large") }) {
				shared++
			}
		}
		if shared > 1 {
			t.Errorf("%d requests for the large value were shared, want only the first", shared)
		}
	})
}

// A node may end an answer early. The keys of a part that it has cut must still be read at one moment.
func TestAReadThatWasCutShortAsksAgainAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, 500*time.Microsecond)
		r.pageKeys = 1
		r.keepReading(requestsAtOnce, r.keys[1])
		time.Sleep(200 * time.Microsecond)
		r.read(t.Context(), r.keys[0], r.keys[0])
		var asked []int
		for _, s := range r.seenBy("")[2*len(r.keys):] {
			if s.q.Parts[0].Shard == 1 {
				asked = append(asked, len(s.q.Parts[0].Keys))
			}
		}
		if want := []int{2, 2, 1}; !slices.Equal(asked, want) {
			t.Errorf("asked for %v keys, want %v", asked, want)
		}
	})
}

func TestAValueKeepsNoOtherCallersValuesInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, 500*time.Microsecond)
		var answers [][]byte
		c := r.user.reader.(*Coordinator)
		c.router.Call = func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
			answer, err := r.call(ctx, node, method, request)
			r.mu.Lock()
			defer r.mu.Unlock()
			answers = append(answers, answer)
			return answer, err
		}
		values := make([][]byte, 10)
		var all sync.WaitGroup
		for i := range values {
			all.Go(func() { values[i], _, _, _ = c.GetVersion(t.Context(), testBucket, r.keys[0]) })
		}
		all.Wait()
		shared := slices.MaxFunc(answers, func(a, b []byte) int { return len(a) - len(b) })
		for _, value := range values {
			if uintptr(unsafe.Pointer(&value[0]))-uintptr(unsafe.Pointer(&shared[0])) < uintptr(len(shared)) {
				t.Error("a value is part of the shared answer")
			}
		}
	})
}

func TestAReadSeesTheWritesBeforeItWhileOthersAreInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, 5*time.Millisecond)
		r.keepReading(4, r.keys[0])
		for i := range 50 {
			time.Sleep(300 * time.Microsecond)
			r.mu.Lock()
			r.data[r.keys[0]] = fmt.Sprint(i)
			r.mu.Unlock()
			value, _, _, err := r.user.GetVersion(t.Context(), testBucket, r.keys[0])
			if err != nil || string(value) != fmt.Sprint(i) {
				t.Fatalf("read %q after writing %d: %v", value, i, err)
			}
		}
	})
}

// With 192 shards, a batch of 100 keys misses most of them.
func TestWritesToFewOfManyShardsShareRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(clusterSize{nodes: 1, shards: 192, replicas: 1})
		f.slowly = 500 * time.Microsecond
		u := f.client(kv.Limits{})
		testkit.Must(t, u.SetMany(t.Context(), testBucket, pairsOf(someKeys(2000), ""))) // learns all distances
		write := func(caller int) {
			keys := make([]string, 100)
			for i := range keys {
				keys[i] = fmt.Sprint(caller, " ", i)
			}
			testkit.Must(t, u.SetMany(t.Context(), testBucket, pairsOf(keys, "1")))
		}
		for caller := range 20 {
			write(-caller)
		}
		before := len(f.seenBy(""))
		var all sync.WaitGroup
		for caller := range 16 {
			all.Go(func() { write(caller) })
		}
		all.Wait()
		if sent := len(f.seenBy("")) - before; sent != requestsAtOnce+1 || len(f.problems) > 0 {
			t.Errorf("%d requests for 16 batches, want %d: %v", sent, requestsAtOnce+1, f.problems)
		}
	})
}

func TestAShardThatHangsDelaysOtherWritesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = time.Millisecond
		r := newSharingRig(t, delay)
		r.setDelay(time.Hour, 4)
		sessions := r.user.reader.(*Coordinator).NewSessions()
		var others sync.WaitGroup
		t.Cleanup(others.Wait)
		for range 4 {
			others.Go(func() {
				for t.Context().Err() == nil {
					_ = sessions.SetMany(t.Context(), testBucket, pairsOf(r.keys, "all"))
				}
			})
		}
		synctest.Wait() // two of them are sent, and two wait
		var slow []time.Duration
		for i, end := 0, time.Now().Add(6*time.Second); time.Now().Before(end); i++ { // beyond the others' first attempt
			began := time.Now()
			testkit.Must(t, sessions.SetMany(t.Context(), testBucket, pairsOf(r.keys[:3], fmt.Sprint(i))))
			if took := time.Since(began); took > delay+briefWait {
				slow = append(slow, took)
			}
			time.Sleep(10 * delay)
		}
		if n := r.count(write{r.keys[0], "0"}); n != 1 {
			t.Errorf("the write that was sent again was applied %d times", n)
		}
		if len(slow) != 1 || slow[0] > minWriteTimeout+2*delay+briefWait {
			t.Errorf("the slow writes to other shards took %v, want one of about %v", slow, minWriteTimeout)
		}
	})
}

// A node answers its own cancelled request too, but refuses every part.
func TestAShardThatHangsOnThisNodeCostsOtherReadsNoRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(clusterSize{nodes: 1, shards: 2, replicas: 1})
		f.slowly = time.Millisecond
		cfg, keys := f.config("n1"), f.keysOf(1, 2)
		cfg.Read = readVia(func(ctx context.Context, method byte, request []byte) ([]byte, error) {
			if answer, err := f.call(ctx, "n1", method, request); err == nil {
				return answer, nil
			}
			q, err := wire.DecodeRequest(request)
			return wire.RefuseParts(nil, q, nil, wire.Verdict{Status: wire.StatusRefused, Code: kv.CodeUnavailable}), err
		})
		c, err := New(cfg)
		testkit.Must(t, err)
		_, err = c.GetMany(t.Context(), testBucket, keys)
		testkit.Must(t, err)
		f.setDelay(time.Hour, 2)
		var others sync.WaitGroup
		t.Cleanup(others.Wait)
		for range requestsAtOnce + 1 {
			others.Go(func() { _, _ = c.GetMany(t.Context(), testBucket, keys[1:]) })
		}
		synctest.Wait()
		once := c.Reading(kv.Linearizable, nil)
		once.once = true
		_, err = once.GetMany(t.Context(), testBucket, keys[:1])
		testkit.Must(t, err)
	})
}

// A follower declines a request that needs many reads from its disk, which the reads in it might not need alone.
func TestReadsThatAFollowerDeclinesTogetherStayWithIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1}) // with more nodes, reads could rotate to one that has not declined yet
		cfg, declined := f.config(""), new(atomic.Int32)
		cfg.Nearby = true
		cfg.Call = func(_ context.Context, node sharding.NodeID, _ byte, request []byte) ([]byte, error) {
			time.Sleep(time.Millisecond)
			q, err := wire.DecodeRequest(request)
			if !q.Nearby {
				t.Errorf("the leader on %s was asked", node)
			}
			if len(q.Parts) > 1 {
				declined.Add(1)
				return wire.RefuseParts(nil, q, nil, wire.Verdict{Status: wire.StatusNotLeader, Leader: "n1"}), err
			}
			w := wire.NewAnswer(nil, nil, 1)
			w.OpenPart(&wire.PartAnswer{Shard: 1})
			w.Missing()
			w.ClosePart()
			return w.Bytes(), err
		}
		c, err := New(cfg)
		testkit.Must(t, err)
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() {
				for range 5 {
					_, err := c.GetMany(t.Context(), testBucket, []string{"a"})
					testkit.Must(t, err)
				}
			})
		}
		all.Wait()
		if n := declined.Load(); n != 1 {
			t.Errorf("%d requests were declined, want only the first", n)
		}
	})
}

func TestABulkReadDoesNotStopOthersFromSharing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, time.Millisecond)
		r.data["k"] = strings.Repeat("x", 100)
		_, err := r.user.GetMany(t.Context(), testBucket, slices.Repeat([]string{"k"}, 2600))
		testkit.Must(t, err)
		if r.user.reader.(*Coordinator).valueSizes.weigh(testBucket, 100) != 100 {
			t.Error("many small values count as large")
		}
	})
}
