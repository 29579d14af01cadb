package virtual

import (
	"bytes"
	"fmt"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// heartbeat is how often a script shows that virtual time passes.
const heartbeat = 50 * time.Millisecond

// stallLimit is how much real time a heartbeat may take. It allows for seconds of computing on a very busy machine.
var stallLimit = 3 * testkit.Limit

// watchdog ends the process when virtual time stands still, or when too much of it has passed.
type watchdog struct {
	maxTime time.Duration
	beats   atomic.Int64
	stopped chan struct{}
}

// startWatchdog must be called outside the bubble.
func startWatchdog(maxTime time.Duration) *watchdog {
	w := &watchdog{maxTime: maxTime, stopped: make(chan struct{})}
	go w.watch()
	return w
}

func (w *watchdog) stop() { close(w.stopped) }

// follow counts heartbeats in a bubble, until all other cleanups of its test have run.
func (w *watchdog) follow(t *testing.T) {
	ended := make(chan struct{})
	t.Cleanup(func() { close(ended) })
	go func() {
		for ticks := time.Tick(heartbeat); w.elapsed() < w.maxTime; w.beats.Add(1) {
			select {
			case <-ended:
				return
			case <-ticks:
			}
		}
		w.fail("the script has not ended", func(stack string) bool { return strings.Contains(stack, "_test.go:") })
	}()
}

func (w *watchdog) elapsed() time.Duration { return time.Duration(w.beats.Load()) * heartbeat }

// watch counts its own sleeps, so that a pause of the whole process is no stall.
func (w *watchdog) watch() {
	last := w.beats.Load()
	for still := time.Duration(0); still < stallLimit; still += time.Second {
		select {
		case <-w.stopped:
			return
		case <-time.After(time.Second):
		}
		if now := w.beats.Load(); now != last {
			last, still = now, 0
		}
	}
	w.fail("virtual time stands still", holdsUpTime)
}

// holdsUpTime reports whether a goroutine runs in the bubble, or waits for something that is not part of it.
func holdsUpTime(stack string) bool {
	state, _, _ := strings.Cut(stack, "\n")
	return strings.Contains(state, "synctest bubble") && !strings.Contains(state, "(durable)")
}

// fail prints the stacks of the goroutines that are to blame, and ends the process.
func (w *watchdog) fail(problem string, blamed func(stack string) bool) {
	fmt.Printf("FAILED: %s after %v\n", problem, w.elapsed())
	var stacks bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // a buffer takes everything
	for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
		if blamed(stack) {
			fmt.Printf("\n%s\n", stack)
		}
	}
	Exit(false)
}
