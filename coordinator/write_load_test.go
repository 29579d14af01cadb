package coordinator

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/admission"
	"github.com/manykv/manykv/internal/background"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// slowDisk is the log of one shard. It stores nothing.
type slowDisk struct {
	perSecond int // bytes
	touched   int // by each command

	mu   sync.Mutex
	idle time.Time
}

// occupy returns when the disk will have done some more work.
func (d *slowDisk) occupy(work time.Duration) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.idle = time.Now().Add(max(0, time.Until(d.idle)) + work)
	return d.idle
}

func (d *slowDisk) Touched(_ context.Context, commands [][]byte, maxBytes int) (int, error) {
	if bytes := len(commands) * d.touched; bytes <= maxBytes {
		return bytes, nil
	}
	return 0, kv.ErrTooLarge
}

func (d *slowDisk) Append(commands [][]byte) (int, func(func(wire.Result))) {
	var ends []time.Time
	for _, c := range commands {
		ends = append(ends, d.occupy(time.Duration(len(c)+d.touched)*time.Second/time.Duration(d.perSecond)))
	}
	return len(commands), func(deliver func(wire.Result)) {
		for _, end := range ends {
			time.Sleep(time.Until(end))
			deliver(wire.Result{Outcome: kv.OutcomeApplied})
		}
	}
}

// writerTo returns a function that writes to a disk through a coordinator and an admission queue.
func writerTo(t *testing.T, disk *slowDisk) func(value []byte) error {
	queue := admission.NewScheduler(&memory.Budget{MaxBytes: 32 << 20}, new(background.Budget)).NewQueue(disk)
	f := newFake(clusterSize{nodes: 1, shards: 1, replicas: 1})
	cfg := f.config("")
	cfg.Call = func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
		if method != wire.MethodParts {
			return f.call(ctx, node, method, request)
		}
		q, err := wire.DecodeRequest(request)
		if err != nil {
			return nil, err
		}
		deadline, _ := ctx.Deadline()
		ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)*19/20) // a node leaves time to reply
		defer cancel()
		a := wire.PartAnswer{Shard: 1, Verdict: wire.Verdict{Leader: node}}
		if wait, err := queue.Propose(ctx, q.Parts[0].Commands); err != nil {
			a.Verdict = route.RefusedBecause(err)
		} else {
			a.Results = wait(ctx)
		}
		w := wire.NewAnswer(nil, nil, 1)
		w.Part(&a)
		return w.Bytes(), nil
	}
	c, err := New(cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the last rounds
	sessions := c.NewSessions()
	return func(value []byte) error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		return sessions.SetMany(ctx, testBucket, []kv.Pair{{Key: "k", Value: value}})
	}
}

// Writers, imports, streams and pipelines wait for their answers, so a slow disk only slows them down.
func TestAFixedSetOfCallersSurvivesASlowDisk(t *testing.T) {
	for name, load := range map[string]struct {
		callers, bytes int
		latency, pause time.Duration
		besideSmall    bool // otherwise the window is wide open
	}{
		"most of the memory":           {24, 1 << 20, 3 * time.Second, 0, true},
		"most of the memory, alone":    {24, 1 << 20, 3 * time.Second, 0, false},
		"most of the memory, a pause":  {24, 1 << 20, time.Second, 2 * time.Second, true},
		"slower than an attempt":       {32, 256 << 10, 5 * time.Second, 0, true},
		"small batches":                {100, 20 << 10, 3 * time.Second, 0, false},
		"many connections":             {600, 4 << 10, 3 * time.Second, 0, false},
		"many connections and a pause": {600, 4 << 10, time.Second / 2, 2 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := &slowDisk{perSecond: int(float64(load.callers*load.bytes) / load.latency.Seconds())}
			write, value := writerTo(t, disk), make([]byte, load.bytes)
			go func() {
				for load.besideSmall && write(nil) == nil { // until the test ends
					time.Sleep(100 * time.Millisecond)
				}
			}()
			time.Sleep(time.Second)
			disk.occupy(load.pause)
			var callers sync.WaitGroup
			var report sync.Once
			for range load.callers {
				callers.Go(func() {
					for range 4 {
						if err := write(value); err != nil {
							report.Do(func() { t.Errorf("%s: %v", name, err) })
						}
					}
				})
			}
			callers.Wait()
		})
	}
}

func TestAGrowingLoadIsRefusedQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond, seconds, bytes = 400, 10, 4 << 10
		write, value := writerTo(t, &slowDisk{perSecond: perSecond * bytes}), make([]byte, bytes)
		var completed, slowFailures atomic.Int64
		var calls sync.WaitGroup
		for range 3 * perSecond * seconds {
			calls.Go(func() {
				began := time.Now()
				if err := write(value); err == nil {
					completed.Add(1)
				} else if !errors.Is(err, kv.ErrBusy) || time.Since(began) > 30*time.Millisecond {
					slowFailures.Add(1)
				}
			})
			time.Sleep(time.Second / (3 * perSecond))
		}
		inTime, ended := completed.Load(), time.Now()
		calls.Wait()
		if inTime < perSecond*seconds*9/10 || slowFailures.Load() > 0 || time.Since(ended) > 4*time.Second {
			t.Errorf("%d completed, %d failed slowly, drained in %v", inTime, slowFailures.Load(), time.Since(ended))
		}
	})
}

func TestExcessChangesOfLargeValuesEndAsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		write := writerTo(t, &slowDisk{perSecond: 2 * kv.MaxValueBytes, touched: kv.MaxValueBytes})
		var callers sync.WaitGroup
		for range 200 {
			callers.Go(func() {
				if err := write(nil); err != nil && (!errors.Is(err, kv.ErrBusy) || errors.Is(err, kv.ErrUnknown)) {
					t.Errorf("got %v, want busy", err)
				}
			})
			time.Sleep(50 * time.Millisecond)
		}
		callers.Wait()
	})
}

func (*slowDisk) Pressure() admission.Pressure { return admission.Pressure{} }
