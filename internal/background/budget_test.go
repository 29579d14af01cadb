package background

import (
	"context"
	"math"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/throttle"
)

// node has a running budget and a volume.
type node struct {
	Budget
	ctx    context.Context
	volume atomic.Pointer[throttle.Queue]

	calls, slowCalls, bytes atomic.Int64
}

func onNode(t *testing.T, test func(t *testing.T, n *node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{ctx: t.Context()}
		n.volume.Store(throttle.NewQueue(throttle.GP3()))
		go n.Run(n.ctx)
		test(t, n)
	})
}

func (n *node) request(bytes int) { wait.For(n.ctx, n.volume.Load().Add(time.Now(), bytes)) }

// serve syncs 50 small writes a second, each with three requests.
func (n *node) serve() {
	for range wait.Every(n.ctx, 20*time.Millisecond) {
		began := time.Now()
		for range 3 {
			n.request(4096)
		}
		n.NoteCall(true, time.Since(began), 0)
		n.calls.Add(1)
		if time.Since(began) > 10*time.Millisecond {
			n.slowCalls.Add(1)
		}
	}
}

// work computes for a millisecond and writes 256 KiB in each step.
func (n *node) work(t Task) {
	for began := time.Now(); wait.For(n.ctx, time.Millisecond); began = time.Now() {
		n.request(256 << 10)
		n.bytes.Add(256 << 10)
		n.Spend(n.ctx, t, began)
	}
}

func (n *node) wantShare(t *testing.T, when string, task Task, least, most float64) {
	t.Helper()
	if got := n.Stats().Tasks[task].Share; got < least || got > most {
		t.Errorf("%s, %s has a share of %.3f, want %v to %v", when, task, got, least, most)
	}
}

func TestTheLimitFollowsAVolume(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	onNode(t, func(t *testing.T, n *node) {
		go n.serve()
		time.Sleep(10 * time.Second)
		tasks := []Task{Compaction, Compaction, Expiry, Scrubbing}
		for _, task := range tasks {
			go n.work(task)
		}
		for _, mibs := range []float64{125, 60, 250} {
			limits := throttle.GP3()
			limits.BytesPerSecond = mibs * (1 << 20)
			n.volume.Store(throttle.NewQueue(limits))
			time.Sleep(10 * time.Second)
			n.calls.Store(0)
			n.slowCalls.Store(0)
			n.bytes.Store(0)
			time.Sleep(30 * time.Second)
			if slow, used := n.slowCalls.Load(), float64(n.bytes.Load())/30/limits.BytesPerSecond; slow*tailShare > n.calls.Load() || used < 0.7 {
				t.Errorf("at %v MiB/s, %d of %d calls are slow, and tasks use %.2f of the volume", mibs, slow, n.calls.Load(), used)
			}
			for _, task := range tasks {
				n.wantShare(t, "beside others", task, 0.04, 2)
			}
		}
	})
}

func TestTasksYieldOnlyToClients(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	onNode(t, func(t *testing.T, n *node) {
		go n.work(Expiry)
		go n.work(Transfer)
		n.NoteCall(false, time.Millisecond, 0)
		time.Sleep(15 * time.Second)
		if s := n.Stats(); s.Limiting || s.Tasks[Expiry].Waited > 0 {
			t.Errorf("a single call has delayed a task: %+v", s)
		}
		go func() {
			for range wait.Every(n.ctx, interval) {
				n.NoteBulkCall()
			}
		}()
		time.Sleep(15 * time.Second)
		n.wantShare(t, "beside bulk writers", Expiry, 0.23, 0.27)
		n.wantShare(t, "beside bulk writers", Transfer, 0.98, 1.02)
		n.SetUrgency(Expiry, 1)
		time.Sleep(15 * time.Second)
		n.wantShare(t, "when it is urgent", Expiry, 0.98, 1.02)
	})
}

func TestEveryTaskKeepsItsMinimum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &Budget{limiter: limiter{hasService: true, workers: minWorkers, cores: 2}}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		wait.EachLimited(int(taskCount), int(taskCount), func(task int) {
			for began := time.Now(); wait.For(ctx, time.Millisecond); began = time.Now() {
				b.Spend(ctx, Task(task), began)
			}
		})
		for _, s := range b.Stats().Tasks {
			want := policies[s.Task].minWorkers
			if got := s.Worked.Seconds() / 10; want == 0 || got < 0.97*want || got > 1.03*want {
				t.Errorf("%s has worked for %.3f of the time, want %v", s.Task, got, want)
			}
		}
	})
}

func TestAnUnusedLimitDoesNotRise(t *testing.T) {
	var l limiter
	for range time.Minute / interval {
		l.add(sample{tails: [signals]time.Duration{reads: time.Millisecond}, workers: 1, paused: true, cores: 32})
	}
	if l.limit() > 2.5 {
		t.Errorf("one worker has raised the limit to %v", l.limit())
	}
}

func TestCallsThatStaySlowDoNotStarveTasks(t *testing.T) {
	var l limiter
	run := func(d, latency time.Duration) {
		for range d / interval {
			l.add(sample{tails: [signals]time.Duration{writes: latency}, workers: l.workers, paused: true, cores: 2})
		}
	}
	run(time.Minute, time.Millisecond)
	run(5*time.Second, 40*time.Millisecond)
	if l.limit() > 2*minWorkers {
		t.Errorf("slow calls leave a limit of %v", l.limit())
	}
	run(30*time.Second, 40*time.Millisecond) // the nearest follower has failed, for example
	if l.limit() < 2 {
		t.Errorf("the limit stays at %v, although it does not help", l.limit())
	}
}

// Some intervals have slow calls whatever the tasks do, and more of them do from a harmful limit on.
func TestTheLimitFallsOnlyIfThatHelps(t *testing.T) {
	for _, noise := range []float64{0, 0.1, 0.2, 0.3, 0.45, 0.7} {
		for harmful, want := range map[float64][2]float64{math.Inf(1): {2, 4}, 1: {0.45, 1.2}} {
			var l limiter
			random, mean := rand.New(rand.NewPCG(1, 2)), 0.0
			const quiet, loaded = 100, 2400
			for i := range quiet + loaded {
				s := sample{tails: [signals]time.Duration{reads: time.Millisecond}, cores: 2}
				if i >= quiet { // the tasks use whatever they get
					s.workers, s.paused = l.workers, true
					mean += l.workers / loaded
				}
				if random.Float64() < noise {
					s.tails[reads] = 20 * time.Millisecond
				}
				if s.workers > harmful {
					s.tails[reads] = time.Second
				}
				l.add(s)
			}
			if mean < want[0] || mean > want[1] {
				t.Errorf("with noise in %v of the intervals and harm from %v, the mean limit is %.2f, want %v", noise, harmful, mean, want)
			}
		}
	}
}

func TestWhatCountsAsStrain(t *testing.T) {
	for name, c := range map[string]struct {
		event  func(*Budget)
		strain bool
	}{
		"a slow call":             {func(b *Budget) { b.NoteCall(false, 50*time.Millisecond, Work(1, 100)) }, true},
		"a large call":            {func(b *Budget) { b.NoteCall(false, 50*time.Millisecond, Work(1000, 4<<20)) }, false},
		"a slow write of one key": {func(b *Budget) { b.NoteCall(true, 15*time.Millisecond, Work(1, 100)) }, true},
		"a batch that is as slow": {func(b *Budget) { b.NoteCall(true, 15*time.Millisecond, Work(100, 25<<10)) }, false},
		"a late timer":            {func(b *Budget) { b.NoteTimer(50 * time.Millisecond) }, true},
	} {
		b := new(Budget)
		b.SetCores(fullCores)
		for i := range 21 {
			b.NoteCall(false, time.Millisecond, 0)
			b.NoteCall(true, time.Millisecond, 0)
			b.NoteTimer(0)
			if i == 20 {
				b.Charge(Compaction, interval)
				c.event(b)
			}
			b.endInterval()
		}
		if got := b.Stats().Limit; (got < startWorkers) != c.strain {
			t.Errorf("%s leaves a limit of %v", name, got)
		}
	}
}

func TestAServiceOutlastsAStall(t *testing.T) {
	var l limiter
	for i, step := range []struct {
		lasts, latency time.Duration
		want           bool
	}{{time.Second / 2, time.Millisecond, false}, {time.Second, time.Millisecond, true}, {1500 * time.Millisecond, 0, true}, {time.Second, 0, false}} {
		for range step.lasts / interval {
			l.add(sample{tails: [signals]time.Duration{reads: step.latency}, cores: 2})
		}
		if l.hasService != step.want {
			t.Errorf("after step %d, the node has a service: %v", i, l.hasService)
		}
	}
}
