package compaction

import (
	"context"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/manykv/manykv/internal/wait"
)

// limitPoll is how often a waiting compaction checks whether more may run. Pebble does not report every change.
const limitPoll = 100 * time.Millisecond

// scheduler runs as many compactions at once as Pebble allows, and owns the manual ones.
//
// Pebble remembers the compaction that it will run next. If that is a manual one whose context has
// ended, Pebble panics when its scheduler starts it. So manual compactions are cancelled in only
// one place, Unregister, when nothing can start any more. Pebble's own scheduler has no hook for that.
type scheduler struct {
	db      pebble.DBForCompaction
	changed wait.Flag // another compaction may be able to start

	mu      sync.Mutex // guards the fields below and the start of goroutines; taken inside Pebble's locks
	running int
	stopped bool

	starting     sync.WaitGroup // calls of startWaiting
	manual       sync.WaitGroup // manual compactions
	manualCtx    context.Context
	cancelManual context.CancelFunc
}

func newScheduler() *scheduler {
	c := &scheduler{changed: wait.NewFlag()}
	c.manualCtx, c.cancelManual = context.WithCancel(context.Background())
	return c
}

// Register is called when Pebble opens.
func (c *scheduler) Register(_ int, db pebble.DBForCompaction) { c.db = db }

// Unregister is the first step of Pebble's Close, during which Pebble is still usable.
func (c *scheduler) Unregister() {
	c.mu.Lock()
	c.stopped = true
	c.mu.Unlock()
	c.changed.Raise()
	c.starting.Wait()
	c.cancelManual()
	c.manual.Wait()
}

// startManual runs a manual compaction in the background, until it ends or Pebble closes.
func (c *scheduler) startManual(compact func(context.Context) error) <-chan error {
	done := make(chan error, 1)
	if !c.spawn(&c.manual, func() { done <- compact(c.manualCtx) }) {
		done <- pebble.ErrClosed
	}
	return done
}

// spawn starts a goroutine, unless the scheduler has stopped.
func (c *scheduler) spawn(group *sync.WaitGroup, task func()) (started bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.stopped {
		group.Go(task)
	}
	return !c.stopped
}

// reserve counts one more compaction as running, if the limit allows it.
func (c *scheduler) reserve() (reserved, stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped || c.running >= c.db.GetAllowedWithoutPermission() {
		return false, c.stopped
	}
	c.running++
	return true, false
}

// TrySchedule reports whether a compaction may start. After a refusal, Pebble does not ask again
// until its Schedule has found nothing to run.
func (c *scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	if reserved, _ := c.reserve(); reserved {
		return true, c
	}
	c.spawn(&c.starting, c.startWaiting)
	return false, nil
}

// startWaiting starts compactions as the limit allows, until none is waiting.
func (c *scheduler) startWaiting() {
	for {
		switch reserved, stopped := c.reserve(); {
		case stopped:
			return
		case !reserved:
			select {
			case <-c.changed:
			case <-time.After(limitPoll):
			}
		case !c.db.Schedule(c):
			c.Done()
			return
		}
	}
}

// Done is called when a compaction has ended.
func (c *scheduler) Done() {
	c.mu.Lock()
	c.running--
	c.mu.Unlock()
	c.changed.Raise()
}

// UpdateGetAllowedWithoutPermission is called when the limit may have changed.
func (c *scheduler) UpdateGetAllowedWithoutPermission() { c.changed.Raise() }

// The scheduler ignores the progress of compactions.

func (*scheduler) Started()                                          {}
func (*scheduler) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (*scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}
