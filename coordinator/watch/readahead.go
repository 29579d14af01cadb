package watch

import (
	"context"
	"sync/atomic"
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
	events []kv.Event
	bytes  int
	gone   bool
	err    error
}

func (b *backlog) empty() bool { return len(b.events) == 0 && !b.gone && b.err == nil }

// readAhead is the state of a Watcher's background goroutine.
type readAhead struct {
	backlog backlog
	urgent  atomic.Bool // the backlog should be delivered soon, because reading ends or has ended
	stop    func()      // ends the goroutine and waits for it; nil if none is scheduled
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
			w.ahead.urgent.Store(true)
			return
		}
		events, gone, err := w.take(w.asks.next(ctx))
		if ctx.Err() != nil && route.Passes(err) {
			err = nil
		}
		b.events, b.gone, b.err = append(b.events, events...), gone, err
		for i := range events {
			b.bytes += eventOverhead + len(events[i].Key) + len(events[i].Value)
		}
		w.ahead.urgent.Store(b.bytes >= maxBytes/2)
	}
}

// takeBacklog stops reading ahead, and returns what was collected.
func (w *Watcher) takeBacklog() backlog {
	w.stopReadAhead()
	b := w.ahead.backlog
	w.ahead.backlog = backlog{}
	w.ahead.urgent.Store(false)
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
