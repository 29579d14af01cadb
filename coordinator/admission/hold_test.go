package admission

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const serviceBucket, loadBucket, otherLoadBucket = 1, 2, 3

func setting(bucket uint64, keys int) []byte {
	pairs := make([]kv.Pair, keys)
	for i := range pairs {
		pairs[i] = kv.Pair{Key: fmt.Sprint(i), Value: make([]byte, 256)}
	}
	return codec.AppendSet(nil, codec.Origin{}, bucket, pairs)
}

// load repeats a command until the test ends. The result measures its bytes per second for some time.
func (s *fakeShard) load(callers int, command []byte) func(time.Duration) float64 {
	var bytes atomic.Int64
	start(callers, func(int) {
		for s.node.t.Context().Err() == nil {
			if s.write(command) == nil {
				bytes.Add(int64(len(command)))
			} else {
				time.Sleep(100 * time.Millisecond)
			}
		}
	})
	return func(d time.Duration) float64 {
		bytes.Store(0)
		time.Sleep(d)
		return float64(bytes.Load()) / d.Seconds()
	}
}

// serve starts the budget and a light service, and returns its slowest write.
func (s *fakeShard) serve() *atomic.Int64 {
	ctx, budget, slowest := s.node.t.Context(), s.node.background, new(atomic.Int64)
	go budget.Run(ctx)
	go func() {
		for range wait.Every(ctx, 30*time.Millisecond) {
			took := s.timed(setting(serviceBucket, 50))
			budget.NoteCall(true, took, 0)
			slowest.Store(max(slowest.Load(), int64(took)))
		}
	}()
	time.Sleep(3 * time.Second)
	return slowest
}

func TestATightStoreHoldsOnlyBulkWritesBack(t *testing.T) {
	testkit.SkipIfShort(t)
	for name, c := range map[string]struct {
		bucket        uint64
		callers, keys int
	}{
		"a load":                   {loadBucket, 4, 500},
		"many small writers":       {loadBucket, 128, 50},
		"the service's own bucket": {serviceBucket, 4, 500},
		"more than fits in memory": {loadBucket, 4000, 50},
	} {
		t.Run(name, func(t *testing.T) {
			onNode(t, func(t *testing.T, n *fakeNode, s *fakeShard) {
				slowest := s.serve()
				s.load(1, setting(c.bucket, c.keys))(2 * time.Second)
				rate := s.load(c.callers, setting(c.bucket, c.keys))
				s.press(Pressure{Tight: true})
				time.Sleep(time.Second)
				if got := rate(10 * time.Second); got != 0 || s.AdmitsBulk() {
					t.Errorf("the load writes %.0f bytes a second", got)
				}
				if got := time.Duration(slowest.Load()); got > 5*time.Millisecond {
					t.Errorf("a write of the service took %v", got)
				}
				if held := n.HeldBack(); len(held) != 1 || held[0].Bucket != c.bucket || held[0].Share < 0.9 {
					t.Errorf("got %+v, want only bucket %d", held, c.bucket)
				}
				s.press(Pressure{})
				if got := rate(time.Second); got < 10e6 {
					t.Errorf("afterwards, the load writes %.0f bytes a second", got)
				}
			})
		})
	}
}

func TestAFullStoreGetsNoEntries(t *testing.T) {
	onNode(t, func(t *testing.T, _ *fakeNode, s *fakeShard) {
		s.press(Pressure{Full: true})
		if results, err := s.results(time.Second, carrying(1)); len(results)+len(s.commands()) > 0 || err != nil {
			t.Errorf("got %v and %v, want that nothing is proposed", results, err)
		}
		time.Sleep(StallTime)
		wantError(t, "after the stall time", s.write(carrying(1)), errStalled)
		s.press(Pressure{})
		time.Sleep(2 * holdPoll)
		s.timed(carrying(1))
	})
}

func TestChangesOfLargeValuesAreBulkWork(t *testing.T) {
	onNode(t, func(t *testing.T, _ *fakeNode, s *fakeShard) {
		s.press(Pressure{Tight: true})
		time.AfterFunc(time.Second, func() { s.press(Pressure{}) })
		if took := s.timed(touching(1, kv.MaxValueBytes)); took < time.Second {
			t.Errorf("the change took %v, so it did not wait for the store", took)
		}
	})
}

func TestBucketsShareTheRateOfTheStore(t *testing.T) {
	onNode(t, func(t *testing.T, _ *fakeNode, s *fakeShard) {
		s.serve()
		many, few := s.load(200, setting(loadBucket, 50)), s.load(20, setting(otherLoadBucket, 50))
		s.press(Pressure{BulkRate: 10e6})
		time.Sleep(5 * time.Second)
		for _, got := range []float64{many(3 * time.Second), few(3 * time.Second)} {
			if got < 4e6 || got > 5.5e6 {
				t.Errorf("a bucket writes %.0f bytes a second, want half of 10 million", got)
			}
		}
	})
}

func TestASlowFollowerAtMostHalvesBulkWrites(t *testing.T) {
	onNode(t, func(t *testing.T, _ *fakeNode, s *fakeShard) {
		slowest, rate := s.serve(), s.load(4, setting(loadBucket, 500))
		time.Sleep(15 * time.Second)
		before := rate(2 * time.Second)
		slowest.Store(0)
		s.press(Pressure{FollowerTight: true})
		if got := rate(4*time.Second) / before; got < 0.45 || got > 0.55 || slowest.Load() > int64(10*time.Millisecond) {
			t.Errorf("the load has %.2f of its rate, and the service waits %v", got, time.Duration(slowest.Load()))
		}
	})
}

func TestPacingFailsNoWrite(t *testing.T) {
	onNode(t, func(t *testing.T, _ *fakeNode, s *fakeShard) {
		s.serve()
		s.press(Pressure{FollowerTight: true})
		command := setting(loadBucket, 100)
		<-start(4000, func(i int) { // they arrive at a fixed rate
			time.Sleep(time.Duration(i) * time.Millisecond)
			if results, err := s.results(time.Second/2, command); len(results) != 1 || results[0].Outcome != kv.OutcomeApplied {
				t.Errorf("write %d: got %v and %v", i, results, err)
			}
		})
	})
}

func TestALoadAloneIsNotHeldBack(t *testing.T) {
	onNode(t, func(t *testing.T, n *fakeNode, s *fakeShard) {
		go n.background.Run(t.Context())
		if got := s.load(8, setting(loadBucket, 500))(3 * time.Second); got < 98e6 || n.HeldBack() != nil {
			t.Errorf("it writes %.0f of 100 million bytes a second, and %+v is held back", got, n.HeldBack())
		}
		if !n.IsBulk(loadBucket, 500) || n.IsBulk(loadBucket, 50) || n.IsBulk(serviceBucket, 500) {
			t.Error("want that only large calls in the load's bucket are bulk work")
		}
	})
}

func TestABacklogOfExpirySlowsOnlyTheWritesThatCauseIt(t *testing.T) {
	pairs := []kv.Pair{{Key: "k", Value: make([]byte, 10<<10)}}
	changes := []kv.Change{{Key: "a", Do: kv.ChangeDelete}, {Key: "k", Do: kv.ChangeSet, Value: pairs[0].Value, TTL: time.Minute}}
	for name, command := range map[string][]byte{
		"a set":    codec.AppendSetFor(nil, codec.Origin{}, otherLoadBucket, time.Minute, pairs),
		"a change": codec.AppendChange(nil, codec.Origin{}, otherLoadBucket, changes),
	} {
		onNode(t, func(t *testing.T, _ *fakeNode, s *fakeShard) {
			withTTL, heavier := s.load(1, command), s.load(8, setting(loadBucket, 500))
			s.press(Pressure{ExpiryRate: 100e3})
			time.Sleep(time.Second)
			if slowed, other := withTTL(2*time.Second), heavier(time.Second); slowed < 85e3 || slowed > 110e3 || other < 95e6 {
				t.Errorf("%s: writes with a TTL have %.0f bytes a second, and the others %.0f", name, slowed, other)
			}
		})
	}
}
