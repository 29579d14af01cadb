package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/kv"
)

// wideSender returns a sender whose window has already grown.
func wideSender(ctx context.Context) *Sender {
	sender := Config{}.NewSender(ctx)
	sender.window.size = maxInFlight
	return sender
}

// TestBatchesAreDoneInOrder, up to the first that fails, in whatever order their writes end.
func TestBatchesAreDoneInOrder(t *testing.T) {
	all := []int{0, 1, 2, 3, 4, 5, 6, 7}
	rapid.Check(t, func(rt *rapid.T) {
		order := rapid.Permutation(all).Draw(rt, "order")
		failing := rapid.SliceOfN(rapid.SampledFrom(all), 0, 2).Draw(rt, "failing")
		rapid.SyncTest(rt, func(rt *rapid.T) {
			sender := wideSender(context.Background())
			var done, unfinished []int
			saved := 0
			sender.save = func() error { saved = len(done); return nil }
			results, errs := make([]chan error, len(all)), make([]error, len(all)+1)
			for _, n := range failing {
				errs[n] = fmt.Errorf("batch %d", n)
			}
			for n := range all {
				results[n] = make(chan error)
				err := sender.Send(Batch{
					Write: func(context.Context) error { return <-results[n] },
					Done:  func() { done = append(done, n) },
					Unfinished: func(err error) {
						if errors.Is(err, errs[n]) {
							unfinished = append(unfinished, n)
						}
					},
				})
				if err != nil {
					rt.Fatal(err)
				}
			}
			written, want := make(map[int]bool), 0
			for _, n := range order {
				results[n] <- errs[n]
				synctest.Wait()
				for written[n] = errs[n] == nil; written[want]; {
					want++
				}
				if !slices.Equal(done, all[:want]) || saved != want {
					rt.Errorf("got %v done and %d saved after %v, want the first %d", done, saved, written, want)
				}
			}
			if err := sender.Wait(nil); !errors.Is(err, errs[want]) || !slices.Equal(unfinished, all[want:]) {
				rt.Errorf("got %v and %v unfinished, want %v and %v", err, unfinished, errs[want], all[want:])
			}
		})
	})
}

func TestWhatABatchWaitsFor(t *testing.T) {
	first := Batch{Keys: []string{"a", "b"}, Bytes: maxBytesInFlight / 2}
	for name, c := range map[string]struct {
		second Batch
		starts time.Duration
	}{
		"nothing":    {Batch{Keys: []string{"c", "c"}, Bytes: maxBytesInFlight / 2}, 0},
		"its key":    {Batch{Keys: []string{"c", "b"}}, time.Second},
		"memory":     {Batch{Bytes: maxBytesInFlight/2 + 1}, time.Second},
		"all memory": {Batch{Bytes: 2 * maxBytesInFlight}, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			sender, began := wideSender(t.Context()), time.Now()
			var started time.Duration
			first.Write = func(context.Context) error { time.Sleep(time.Second); return nil }
			c.second.Write = func(context.Context) error { started = time.Since(began); return nil }
			if err := sender.Wait(errors.Join(sender.Send(first), sender.Send(c.second))); err != nil || started != c.starts {
				t.Errorf("%s: got %v and a start after %v, want %v", name, err, started, c.starts)
			}
			if len(sender.keys) != 0 || sender.bytes != 0 {
				t.Errorf("%s: %d keys and %d bytes are left", name, len(sender.keys), sender.bytes)
			}
		})
	}
}

// TestSlowSavesAreShared, and one that fails ends the transfer.
func TestSlowSavesAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender := wideSender(t.Context())
		saves := 0
		full := errors.New("the disk is full")
		sender.save = func() error {
			time.Sleep(time.Second)
			saves++
			if saves == 10 {
				return full
			}
			return nil
		}
		sent := 0
		for sender.Send(Batch{Write: func(context.Context) error { return nil }}) == nil {
			sent++
		}
		if err := sender.Wait(nil); !errors.Is(err, full) || sent < 4*maxInFlight {
			t.Errorf("got %v after %d batches, want %v after many", err, sent, full)
		}
	})
}

// modelCluster serves some calls at a time, and lets others wait or refuses them.
type modelCluster struct {
	transfertest.Memory
	serving       chan struct{}
	service, trip time.Duration
	refuses       bool

	mu      sync.Mutex
	slowest time.Duration
}

func (c *modelCluster) SetMany(context.Context, []kv.Pair) error {
	began := time.Now()
	time.Sleep(c.trip)
	c.mu.Lock()
	busy := c.refuses && len(c.serving) == cap(c.serving)
	c.mu.Unlock()
	if busy {
		return kv.ErrBusy
	}
	c.serving <- struct{}{}
	time.Sleep(c.service)
	<-c.serving
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slowest = max(c.slowest, time.Since(began))
	return nil
}

// TestASenderAdaptsToTheCluster: it uses what the cluster can do, and keeps its queues short. Time
// is virtual.
func TestASenderAdaptsToTheCluster(t *testing.T) {
	const batches, ms = 1000, time.Millisecond
	for _, c := range []struct {
		name          string
		parallel      int
		serves        int
		service, trip time.Duration
		refuses       bool
		each, slowest time.Duration // at most
	}{
		{name: "small", serves: 1, service: 20 * ms, trip: ms, each: 22 * ms, slowest: 3 * queueDelay},
		{name: "large", serves: 20, service: 20 * ms, trip: ms, each: 2 * ms, slowest: queueDelay},
		{name: "far away", serves: 3, service: 20 * ms, trip: 300 * ms, each: 18 * ms, slowest: 320*ms + 2*queueDelay},
		{name: "slow", serves: 1, service: time.Second, trip: ms, each: 1001 * ms, slowest: (minWindow + 1) * time.Second},
		{name: "busy", serves: 2, service: 20 * ms, trip: ms, refuses: true, each: 100 * ms, slowest: queueDelay},
		{name: "one at a time", parallel: 1, serves: 1, service: 20 * ms, trip: ms, each: 21 * ms, slowest: 21 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			to := &modelCluster{serving: make(chan struct{}, c.serves), service: c.service, trip: c.trip, refuses: c.refuses}
			sender, began := Config{Parallel: c.parallel}.NewSender(t.Context()), time.Now()
			var done atomic.Int64
			var err error
			for n := 0; n < batches && err == nil; n++ {
				err = sender.Send(Batch{Write: func(ctx context.Context) error { return sender.Set(ctx, to, nil) }, Done: func() { done.Add(1) }})
			}
			err = sender.Wait(err)
			if each := time.Since(began) / batches; err != nil || done.Load() != batches || each > c.each || to.slowest > c.slowest {
				t.Errorf("%s: got %v, %d batches, %v for each and a call of %v, want at most %v and %v", c.name, err, done.Load(), each, to.slowest, c.each, c.slowest)
			}
		})
	}
}

func TestCallsThatFailTogetherHalveTheWindowOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := newWindow(maxInFlight), time.Now()
		w.size = 16
		time.Sleep(time.Second)
		for _, step := range []struct {
			began time.Time
			err   error
			want  int
		}{
			{began, kv.ErrTooLarge, 16}, {began, kv.ErrBusy, 8}, {began, kv.ErrBusy, 8}, {time.Now(), kv.ErrUnknown, 4},
		} {
			w.observe(step.began, step.err)
			if w.batches() != step.want {
				t.Errorf("got %d batches after %v, want %d", w.batches(), step.err, step.want)
			}
		}
	})
}
