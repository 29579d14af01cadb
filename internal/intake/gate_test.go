package intake

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// node models a node in virtual time. Its processors serve goroutines in order, as Go's scheduler roughly does.
type node struct {
	*Gate
	processors chan struct{}
	cost       time.Duration // the processor time of a large request
	disk       time.Duration // how long a request waits without a processor
	store      chan struct{} // commits one large request at a time
	storeTime  time.Duration
	stall      sync.Mutex // guards stalledTo
	stalledTo  time.Time

	began   time.Time
	callers sync.WaitGroup
}

// eachNode runs a test on nodes of random sizes and speeds.
func eachNode(t *testing.T, seeds uint64, test func(t *testing.T, n *node, random *rand.Rand)) {
	for seed := range seeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				random := rand.New(rand.NewPCG(seed, 0))
				cores := 1 + random.IntN(4)
				n := &node{
					processors: make(chan struct{}, cores), store: make(chan struct{}, 1), began: time.Now(),
					cost: time.Duration(cores) * between(random, 2*time.Millisecond, 5*time.Millisecond), disk: between(random, 0, 50*time.Millisecond),
				}
				schedule := func() { n.compute(time.Microsecond) }
				n.Gate = &Gate{cores: cores, pass: schedule, woken: schedule, begun: func() {}}
				test(t, n, random)
				time.Sleep(time.Second) // lets the gate's goroutine end
			})
		})
	}
}

func between(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.Int64N(int64(high-low)))
}

func (n *node) compute(d time.Duration) {
	n.processors <- struct{}{}
	time.Sleep(d)
	<-n.processors
}

// capacity returns how many large requests a second the node can serve.
func (n *node) capacity() float64 { return float64(n.cores) / n.cost.Seconds() }

// call makes a request. Receiving it takes a fiftieth of its cost, even if it is refused.
func (n *node) call(class Class, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	cost := n.cost
	if class == Small {
		cost /= 10
	}
	n.compute(cost / 50)
	if err := n.Enter(ctx, class); err != nil {
		return err
	}
	n.compute(cost / 2)
	defer n.Track(class)()
	if class != Small {
		n.store <- struct{}{}
		time.Sleep(n.storeTime)
		<-n.store
	}
	n.stall.Lock()
	wait := max(n.disk, time.Until(n.stalledTo))
	n.stall.Unlock()
	time.Sleep(wait)
	n.compute(cost/2 - cost/50)
	return ctx.Err()
}

// tally has the outcomes of calls.
type tally struct {
	mu    sync.Mutex
	calls []outcome
}

type outcome struct {
	start, took time.Duration
	err         error
}

func (c *tally) record(n *node, call func() error) error {
	start := time.Since(n.began)
	err := call()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, outcome{start, time.Since(n.began) - start, err})
	return err
}

// within sums up the calls that began in an interval.
func (c *tally) within(from, to time.Duration) (served, failed int, slowest time.Duration) {
	for _, call := range c.calls {
		switch {
		case call.start < from || call.start >= to:
		case call.err == nil:
			served++
			slowest = max(slowest, call.took)
		default:
			failed++
		}
	}
	return served, failed, slowest
}

// offer starts calls at random times in an interval, whether or not earlier ones have ended.
func (n *node) offer(random *rand.Rand, perSecond float64, from, to time.Duration, call func() error) *tally {
	calls, random := new(tally), rand.New(rand.NewPCG(random.Uint64(), 0))
	n.callers.Go(func() {
		for time.Sleep(from); time.Since(n.began) < to; time.Sleep(time.Duration(random.ExpFloat64() / perSecond * float64(time.Second))) {
			n.callers.Go(func() { _ = calls.record(n, call) })
		}
	})
	return calls
}

// repeat starts callers that await each answer, and pause after a refusal.
func (n *node) repeat(callers int, pause, until time.Duration, class Class) *tally {
	calls := new(tally)
	for range callers {
		n.callers.Go(func() {
			for time.Since(n.began) < until {
				if calls.record(n, func() error { return n.call(class, time.Hour) }) != nil {
					time.Sleep(pause)
				}
			}
		})
	}
	return calls
}

func TestAnOverloadedNodeKeepsServing(t *testing.T) {
	eachNode(t, 8, func(t *testing.T, n *node, random *rand.Rand) {
		factor, timeout := 1.5+3*random.Float64(), []time.Duration{500 * time.Millisecond, 2 * time.Second, time.Hour}[random.IntN(3)]
		end := between(random, 6*time.Second, 11*time.Second) // at any point between two proofs of growth
		last := end + 4*time.Second
		write := func() error { return n.call(Upload, timeout) }
		flood := n.offer(random, factor*n.capacity(), 0, end, write)
		after := n.offer(random, n.capacity()/4, end, last, write)
		light := n.offer(random, n.capacity()/4, 0, last, func() error { return n.call(Small, time.Hour) })
		heartbeats := n.offer(random, 20, 0, last, func() error { n.compute(time.Microsecond); return nil })
		n.callers.Wait()

		t.Logf("%.0f calls/s on %d cores, offered %.1f times with a timeout of %v", n.capacity(), n.cores, factor, timeout)
		served, _, _ := flood.within(2*time.Second, end)
		if share := float64(served) / (end - 2*time.Second).Seconds() / n.capacity(); share < 0.8 {
			t.Errorf("%.2f of the capacity succeeds, want 0.8", share)
		}
		if i := slices.IndexFunc(flood.calls, func(c outcome) bool { return c.start+c.took > end+2*time.Second }); i >= 0 {
			t.Errorf("2 s after the overload, %d of its calls remain", len(flood.calls)-i)
		}
		if _, failed, slowest := light.within(time.Second, last); failed > 0 || slowest > 400*time.Millisecond {
			t.Errorf("%d small calls fail, and the slowest takes %v", failed, slowest)
		}
		if _, _, slowest := heartbeats.within(time.Second, last); slowest > 200*time.Millisecond {
			t.Errorf("a heartbeat waits for %v", slowest)
		}
		if _, failed, slowest := after.within(end+2*time.Second, last); failed > 0 || slowest > 500*time.Millisecond {
			t.Errorf("2 s after the overload, %d calls fail, and the slowest takes %v", failed, slowest)
		}
	})
}

// The store waits for other nodes, so it is slower than this node's processors, which the uploads alone can keep busy.
func TestTheStoresBacklogStaysShort(t *testing.T) {
	eachNode(t, 8, func(t *testing.T, n *node, random *rand.Rand) {
		const end = 8 * time.Second
		n.storeTime = time.Duration(1.5 / n.capacity() * float64(time.Second))
		flood := n.offer(random, 3*n.capacity(), 0, end, func() error { return n.call(Upload, 2*time.Second) })
		n.offer(random, 2, 0, end, func() error { n.backgroundWork(); return nil })
		n.callers.Wait()
		served, _, _ := flood.within(2*time.Second, end)
		if share := float64(served) * n.storeTime.Seconds() / (end - 2*time.Second).Seconds(); share < 0.8 {
			t.Errorf("%.2f of the store's capacity succeeds, want 0.8", share)
		}
	})
}

// backgroundWork occupies all processors for a moment.
func (n *node) backgroundWork() {
	for range n.cores {
		n.callers.Go(func() { n.compute(2 * slice) })
	}
}

func TestAStalledShardDelaysNobody(t *testing.T) {
	eachNode(t, 4, func(t *testing.T, n *node, random *rand.Rand) {
		const end = 14 * time.Second
		n.offer(random, 5, 0, end, func() error { n.backgroundWork(); return nil })
		n.offer(random, n.capacity(), 0, end, func() error {
			err := n.Enter(context.Background(), Upload)
			defer n.Track(Upload)()
			time.Sleep(10 * time.Second)
			return err
		})
		others := n.offer(random, n.capacity()/4, 0, end, func() error { return n.call(Upload, time.Hour) })
		n.callers.Wait()
		if _, failed, slowest := others.within(0, end); failed > 0 || slowest > 500*time.Millisecond {
			t.Errorf("%d calls fail, and the slowest takes %v", failed, slowest)
		}
	})
}

func TestCallersThatAwaitTheirAnswersAreNeverRefused(t *testing.T) {
	eachNode(t, 8, func(t *testing.T, n *node, random *rand.Rand) {
		const end = 12 * time.Second
		n.storeTime = between(random, 0, 2*n.cost/time.Duration(n.cores))
		n.repeat(1+random.IntN(1500), 0, end, Upload)
		n.repeat(random.IntN(300), 0, end, Small)
		burst := between(random, 0, end)
		n.offer(random, 20_000, burst, burst+50*time.Millisecond, func() error { return n.call(Upload, time.Hour) })
		time.Sleep(between(random, 0, end/2))
		n.stall.Lock()
		n.stalledTo = time.Now().Add(between(random, 0, 5*time.Second))
		n.stall.Unlock()
		n.callers.Wait()
		if n.Refused() > 0 {
			t.Errorf("%d calls are refused", n.Refused())
		}
	})
}

func TestABurstAndNoiseAreNoOverload(t *testing.T) {
	for _, c := range []struct {
		growth []int
		want   bool
	}{{[]int{900, 20, 16, 15}, false}, {[]int{20, 16, 15, 900}, false}, {[]int{60, 60, 60, 60}, true}, {slices.Repeat([]int{15}, 8), true}} {
		var q trend
		for _, growth := range c.growth {
			q.arrived, q.begun = 180+growth, 180
			q.endPeriod(time.Time{})
		}
		if got := q.keepsGrowing(); got != c.want {
			t.Errorf("after growing by %v: got %v, want %v", c.growth, got, c.want)
		}
	}
}

func TestCallsThatWaitForTheDiskDelayNobody(t *testing.T) {
	eachNode(t, 4, func(t *testing.T, n *node, random *rand.Rand) {
		n.disk = between(random, 300*time.Millisecond, 4*time.Second)
		calls := n.offer(random, n.capacity()/2, 0, 10*time.Second, func() error { return n.call(Upload, time.Hour) })
		n.callers.Wait()
		if _, failed, slowest := calls.within(0, time.Hour); failed > 0 || slowest > n.disk+200*time.Millisecond {
			t.Errorf("%d calls fail, and the slowest takes %v", failed, slowest)
		}
	})
}

func TestRetriesDoNotProlongAnOverload(t *testing.T) {
	eachNode(t, 4, func(t *testing.T, n *node, random *rand.Rand) {
		const overload, end = 4 * time.Second, 14 * time.Second
		n.offer(random, 3*n.capacity(), 0, overload, func() error { return n.call(Upload, time.Hour) })
		calls := n.repeat(1000, []time.Duration{0, time.Second}[random.IntN(2)], end, Upload)
		n.callers.Wait()
		_, during, _ := calls.within(0, overload)
		_, later, _ := calls.within(overload+(refuseAfter+refuseFor)*period, end)
		if during == 0 || later > 0 {
			t.Errorf("%d calls are refused during the overload and %d long after it, want some and none", during, later)
		}
	})
}

func TestWorkThatWasAdmittedBeforeIsNeverRefused(t *testing.T) {
	eachNode(t, 2, func(t *testing.T, n *node, random *rand.Rand) {
		n.offer(random, 3*n.capacity(), 0, 4*time.Second, func() error { return n.call(Continuing, time.Hour) })
		n.callers.Wait()
		if n.Refused() > 0 {
			t.Errorf("%d calls are refused", n.Refused())
		}
	})
}

func TestACallerThatLeavesCostsNoMore(t *testing.T) {
	eachNode(t, 2, func(t *testing.T, n *node, random *rand.Rand) {
		calls := n.offer(random, 10*n.capacity(), 0, time.Second, func() error { return n.call(Upload, 100*time.Millisecond) })
		n.callers.Wait()
		dropped := 0
		for _, call := range calls.calls {
			if errors.Is(call.err, ErrLeft) {
				dropped++
			}
		}
		if took := time.Since(n.began); dropped < len(calls.calls)/2 || took > 2*time.Second {
			t.Errorf("%d of %d calls are dropped, and the last ends after %v", dropped, len(calls.calls), took)
		}
	})
}

func BenchmarkEnter(b *testing.B) {
	g := New()
	for b.Loop() {
		_ = g.Enter(b.Context(), Small)
	}
}
