package coordinator

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// requestsOfBurst returns how many requests 20 simultaneous reads of some keys need.
func (f *fakeCluster) requestsOfBurst(t *testing.T, c *Coordinator, keys []string) int {
	before := len(f.seenBy(""))
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			_, err := c.GetMany(t.Context(), testBucket, keys)
			testkit.Must(t, err)
		})
	}
	all.Wait()
	synctest.Wait()
	return len(f.seenBy("")) - before
}

// congest makes a coordinator believe that its reads queue at n1.
func congest(c *Coordinator) {
	c.latencies.of(&shareKey{node: "n1", op: wire.OpGet}).queueing.Store(int64(10 * localTime))
}

func TestBatchesWaitOnlyForACongestedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, time.Millisecond)
		c, batch := r.user.reader.(*Coordinator), someKeys(100)
		if sent := r.requestsOfBurst(t, c, batch); sent != 20 {
			t.Errorf("%d requests for 20 batches to an idle node, want one for each", sent)
		}
		r.setDelay(5*time.Millisecond, 1)
		r.requestsOfBurst(t, c, batch)
		if sent := r.requestsOfBurst(t, c, batch); sent != 5 {
			t.Errorf("%d requests for 20 batches to a congested node, want 5", sent)
		}
	})
}

func TestReadsGoAloneOnlyIfValuesAreUsuallyLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, time.Millisecond)
		c := r.user.reader.(*Coordinator)
		r.data["large"], r.data["medium"] = strings.Repeat("x", 150_000), strings.Repeat("x", 4000)
		_, err := c.GetMany(t.Context(), testBucket, []string{"large"})
		testkit.Must(t, err)
		if sent := r.requestsOfBurst(t, c, r.keys); sent != requestsAtOnce+1 {
			t.Errorf("%d requests after one large value, want %d", sent, requestsAtOnce+1)
		}
		batch := slices.Repeat([]string{"medium"}, 100)
		r.requestsOfBurst(t, c, batch)
		congest(c)
		if sent := r.requestsOfBurst(t, c, batch); sent != 20 {
			t.Errorf("%d requests for 20 large batches, want one for each", sent)
		}
	})
}

func TestANodeSharesOnlySmallReadsOfItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
		f.slowly = time.Millisecond
		c := f.node("n1", kv.Limits{})
		if sent := f.requestsOfBurst(t, c, someKeys(25)); sent != requestsAtOnce+1 {
			t.Errorf("%d requests for 20 small reads, want %d", sent, requestsAtOnce+1)
		}
		congest(c)
		if sent := f.requestsOfBurst(t, c, someKeys(100)); sent != 20 {
			t.Errorf("%d requests for 20 batches, want one for each", sent)
		}
	})
}

func TestNoReadWaitsForTheJitterOfALongLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fastest, usual = 10 * time.Millisecond, 18 * time.Millisecond
		r := newSharingRig(t, fastest)
		r.setDelay(usual, 1)
		var all sync.WaitGroup
		for range 100 {
			time.Sleep(3100 * time.Microsecond)
			all.Go(func() {
				if took := r.read(t.Context(), r.keys[0]); took > usual+briefWait {
					t.Errorf("a read took %v, want one round trip of %v", took, usual)
				}
			})
		}
		all.Wait()
	})
}

func TestOccasionalSlowAnswersOnALongLinkAreNoQueueing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, 10*time.Millisecond)
		for _, ms := range slices.Repeat([]time.Duration{12, 15, 12, 30}, 20) {
			r.setDelay(ms*time.Millisecond, 1)
			r.read(t.Context(), r.keys[0])
		}
		times := r.user.reader.(*Coordinator).latencies.of(&shareKey{node: "n1", op: wire.OpGet})
		if times.delay.Load() == 0 || times.wait() > 0 {
			t.Errorf("with a delay of %v, reads wait for %v; want some delay and no wait", time.Duration(times.delay.Load()), times.wait())
		}
	})
}

func TestANodeIsBlamedOnlyIfItHadItsUsualTime(t *testing.T) {
	const usual = 5 * time.Millisecond
	for timeout, want := range map[time.Duration]bool{0: false, usual / 2: false, 2 * usual: true} {
		within(t, func(t *testing.T, ctx context.Context) {
			f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
			c := f.coordinator(kv.Limits{})
			c.router.Call = func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
				if method != wire.MethodRead {
					return f.call(ctx, node, method, request)
				}
				_, method, request, _ = wire.DecodeRead(request)
				f.mu.Lock()
				f.leads = slices.Index(f.m.Group(1).Replicas, node) // any replica serves a stale read
				f.mu.Unlock()
				answer, err := f.call(ctx, node, method, request)
				return wire.AppendAge(0, answer), err
			}
			stale := c.Reading(kv.Stale, nil) // stays with one node while that is healthy
			for _, reads := range []*Reader{c.Reader, stale} {
				firstAsked := func() sharding.NodeID {
					f.setDelay(usual, 1)
					before := len(f.seenBy(""))
					_, err := reads.GetMany(ctx, testBucket, []string{"a"})
					testkit.Must(t, err)
					return f.seenBy("")[before].node
				}
				firstAsked() // finds the leader
				node := firstAsked()
				f.setDelay(time.Hour, 1)
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				_, err := reads.GetMany(ctx, testBucket, []string{"a"})
				cancel()
				checkClass(t, "a read that runs out of time", err, kv.ErrUnavailable)
				if blamed := firstAsked() != node; blamed != want {
					t.Errorf("%v read with %v left: the node was blamed: %v, want %v", reads.level, timeout, blamed, want)
				}
			}
		})
	}
}

// A node that has stopped never corrects its usual time.
func TestShortDeadlinesExcuseANodeOnlyWhileItAnswersOthers(t *testing.T) {
	const usual, timeout = 300 * time.Millisecond, 100 * time.Millisecond
	for _, frozen := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(clusterSize{nodes: 3, shards: 1, replicas: 3})
			c := f.coordinator(kv.Limits{})
			read := func(timeout time.Duration) error {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				_, err := c.GetMany(ctx, testBucket, []string{"a"})
				return err
			}
			f.setDelay(usual, 1)
			testkit.Must(t, read(time.Minute))
			if frozen {
				f.setDelay(time.Hour, 1)
			}
			before := len(f.seenBy(""))
			for range c.cfg.AttemptTimeout / timeout {
				checkClass(t, "a read that runs out of time", read(timeout), kv.ErrUnavailable)
				if !frozen {
					testkit.Must(t, read(time.Minute))
				}
			}
			asked := make(map[sharding.NodeID]bool)
			for _, s := range f.seenBy("")[before:] {
				asked[s.node] = true
			}
			if blamed := len(asked) > 1; blamed != frozen {
				t.Errorf("the node is frozen: %v, and was blamed: %v", frozen, blamed)
			}
		})
	}
}

// limitAnswers refuses answers that the caller has no memory for, as the transport does.
func (r *sharingRig) limitAnswers() {
	r.user.reader.(*Coordinator).router.Call = func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
		answer, err := r.call(ctx, node, method, request)
		if m := transport.MemoryOf(ctx); m != nil && len(answer) > transport.LargeAnswer && !m.Take(len(answer)) {
			return nil, transport.ErrNoMemory
		}
		return answer, err
	}
}

func TestSharingResumesAfterAnOversizedAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSharingRig(t, time.Millisecond)
		c := r.user.reader.(*Coordinator)
		r.data["large"] = strings.Repeat("x", 100_000)
		r.limitAnswers()
		r.requestsOfBurst(t, c, []string{"large"})
		for _, want := range []int{20, requestsAtOnce + 1} {
			if sent := r.requestsOfBurst(t, c, r.keys[:1]); sent != want {
				t.Errorf("%d requests for 20 reads, want %d", sent, want)
			}
			time.Sleep(sharingPause)
		}
	})
}
