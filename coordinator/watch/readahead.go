package watch

import (
	"context"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/kv"
)

// A Watcher normally sends requests from its caller's goroutine. But nodes keep the events of an
// absent watcher for only ten seconds, after which writes of any other keys evict them. So while the
// caller is busy, another goroutine continues the requests and collects their events. A slow caller
// then misses events only if too many of its own pile up.

const (
	// readAheadDelay is how long the caller may be busy before reading ahead begins.
	readAheadDelay = time.Second
	// maxBacklogBytes is the size of undelivered events at which reading ahead ends.
	maxBacklogBytes = 2 * maxAnswerBytes
	// eventOverhead is the approximate memory that an event uses besides its key and value.
	eventOverhead = 128
)

// backlog holds results that the caller has not received yet.
type backlog struct {
	events   []kv.Event
	progress []progress // after each event
	steps    []step
	bytes    int
	gone     bool
	err      error
}

// add appends the events of an answer, except for the first ones that the caller has seen.
func (b *backlog) add(s step, events []kv.Event, dropped int) {
	if len(events) == 0 {
		for i, earlier := range slices.Backward(b.steps) {
			if earlier.to.Shard == s.to.Shard { // otherwise the steps of a quiet shard would pile up
				b.steps[i].to = s.to
				return
			}
		}
	}
	b.events = append(b.events, events[dropped:]...)
	b.progress = slices.Grow(b.progress, len(events)-dropped)
	within := progress{steps: len(b.steps)}
	for i := range events {
		if i == len(events)-1 {
			within = progress{steps: within.steps + 1}
		} else {
			within.seen = within.seen.and(&events[i])
		}
		if i >= dropped {
			b.progress = append(b.progress, within)
			b.bytes += eventOverhead + len(events[i].Key) + len(events[i].Value)
		}
	}
	b.steps = append(b.steps, s)
}

func (b *backlog) empty() bool { return len(b.events) == 0 && !b.gone && b.err == nil }

// readAhead is the state of a Watcher's background goroutine.
type readAhead struct {
	backlog backlog
	stop    func() // ends the goroutine and waits for it; nil if none is scheduled
}

// startReadAhead hands parts, asks and the backlog to a goroutine, until stopReadAhead is called.
func (w *Watcher) startReadAhead() {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	timer := time.AfterFunc(readAheadDelay, func() {
		defer close(ended)
		w.fillBacklog(ctx)
	})
	w.ahead.stop = func() {
		cancel()
		if !timer.Stop() {
			<-ended
		}
	}
}

func (w *Watcher) stopReadAhead() {
	if w.ahead.stop != nil {
		w.ahead.stop()
		w.ahead.stop = nil
	}
}

// fillBacklog collects events until ctx ends or there is no room for more.
func (w *Watcher) fillBacklog(ctx context.Context) {
	b := &w.ahead.backlog
	maxBytes := maxBacklogBytes
	if w.options.Reserve != nil { // small answers have no reservation, so few may pile up
		maxBytes = 2 * maxScarceBytes
	}
	for ctx.Err() == nil {
		reserved := len(w.asks.taken) > 0 // asks.next would release this memory while it is in use
		if reserved || b.bytes >= maxBytes || b.gone || b.err != nil {
			return
		}
		answers, err := w.asks.next(ctx)
		w.take(b, answers)
		if ctx.Err() == nil || !route.Passes(err) {
			b.err = err
		}
	}
}

// takeBacklog stops reading ahead, and returns what was collected.
func (w *Watcher) takeBacklog() backlog {
	w.stopReadAhead()
	b := w.ahead.backlog
	w.ahead.backlog = backlog{}
	return b
}

// release frees the memory of the events that were delivered.
func (w *Watcher) release() {
	w.stopReadAhead()
	if w.ahead.backlog.empty() { // otherwise any reserved memory is the backlog's
		w.asks.release()
	}
	w.startReadAhead()
}
