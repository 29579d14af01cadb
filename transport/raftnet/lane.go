package raftnet

import (
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/signal"
	"github.com/manykv/manykv/transport"
)

// lane is the queue and the goroutine of one transport lane to one node. Each lane has its own, so
// that a data lane that cannot send does not delay heartbeats.
type lane struct {
	net   *Net
	node  string
	id    transport.Lane
	limit int         // maximum size of the queue in bytes
	wake  signal.Flag // capacity 1: wakes the goroutine

	mu     sync.Mutex
	queue  []outgoing // any goroutine may append; only the lane's goroutine removes
	bytes  int
	urgent bool      // a queued message must not wait
	due    time.Time // when the oldest queued message has waited long enough
}

// outgoing is one queued message. frame is a complete frame, so that a message alone in its frame,
// such as a large one, is not copied again.
type outgoing struct {
	destination raft.ServerAddress
	frame       []byte
	head        int // length of the frame header
	lazy        bool
	expires     time.Time
}

func newLane(n *Net, node string, id transport.Lane, limit int) *lane {
	return &lane{net: n, node: node, id: id, limit: limit, wake: signal.NewFlag()}
}

// push sends or queues m, or drops it when the queue is full. It never blocks. If the queue is empty, it
// accepts a message that is larger than the limit, which Raft would otherwise retry forever.
func (l *lane) push(m outgoing) {
	if !m.lazy && l.empty() && l.transmit(m.frame, 1) {
		return
	}
	l.mu.Lock()
	if len(l.queue) >= laneMessages || (len(l.queue) > 0 && l.bytes+len(m.frame) > l.limit) {
		l.mu.Unlock()
		l.net.count.queueFull.Add(1)
		return
	}
	wake := false
	if len(l.queue) == 0 {
		l.due = nextBeat(time.Now())
		wake = true
	}
	if !m.lazy && !l.urgent {
		l.urgent = true
		wake = true
	}
	l.queue = append(l.queue, m)
	l.bytes += len(m.frame)
	l.mu.Unlock()
	if wake {
		l.wake.Raise()
	}
}

// empty reports whether all earlier messages have been passed to the transport.
func (l *lane) empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue) == 0
}

// nextBeat returns when lazy messages queued now are sent: at the next multiple of lazyDelay by the
// wall clock. The cost of an idle node is its wake-ups, and this way all its lanes send at the same
// time, as do all nodes whose clocks agree. A clock that jumps only changes one wait, by up to
// lazyDelay.
func nextBeat(now time.Time) time.Time {
	return now.Add(lazyDelay - now.Sub(now.Truncate(lazyDelay)))
}

// run sends messages until stop is closed. Then it still sends what can be sent at once: the queue
// is bounded and its groups are closed.
func (l *lane) run(stop <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		d, queued := l.delay()
		if queued && d <= 0 {
			runtime.Gosched() // let others queue messages that can share the frame
			if l.send() {
				continue
			}
			d = retryDelay
		}
		var wait <-chan time.Time
		if queued {
			timer.Reset(d)
			wait = timer.C
		}
		select {
		case <-wait:
		case <-l.wake:
		case <-stop:
			return
		}
	}
}

// delay returns how long the queued messages may still wait.
func (l *lane) delay() (d time.Duration, queued bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		return 0, false
	}
	if l.urgent {
		return 0, true
	}
	return time.Until(l.due), true
}

// send sends the oldest messages as one frame. It returns false when the transport cannot currently
// take it. Then the messages stay queued until they expire, because a call that fails at once would
// start Raft's back-off.
func (l *lane) send() bool {
	frame, n := l.pack(time.Now())
	if n > 0 && !l.transmit(frame, n) {
		return false
	}
	l.remove(n)
	return true
}

// transmit passes a frame of n messages to the transport. It returns false if that may be retried.
func (l *lane) transmit(frame []byte, n int) bool {
	err := l.net.cfg.Sender.Send(l.node, l.id, frame)
	if errors.Is(err, transport.ErrNotSent) {
		l.net.count.retries.Add(1)
		return false
	}
	if err != nil {
		l.net.count.unsent.Add(uint64(n))
		l.net.cfg.Logger.Warn("cannot send raft messages", slog.String("node", l.node), slog.Int("messages", n),
			slog.Int("bytes", len(frame)), slog.Any("error", err))
		return true
	}
	l.net.count.framesSent.Add(1)
	l.net.count.messagesSent.Add(uint64(n))
	l.net.count.coalesced.Add(uint64(n - 1))
	return true
}

// pack drops expired messages and returns the frame of the first n messages: those to one server,
// up to maxFrameBytes.
func (l *lane) pack(now time.Time) (frame []byte, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.queue)
	l.queue = slices.DeleteFunc(l.queue, func(m outgoing) bool {
		expired := !now.Before(m.expires)
		if expired {
			l.bytes -= len(m.frame)
		}
		return expired
	})
	l.net.count.expired.Add(uint64(before - len(l.queue)))
	if len(l.queue) == 0 {
		l.urgent = false
		return nil, 0
	}
	first := l.queue[0]
	size := len(first.frame)
	for n = 1; n < len(l.queue); n++ {
		m := l.queue[n]
		if m.destination != first.destination || size+len(m.frame)-m.head > maxFrameBytes {
			break
		}
		size += len(m.frame) - m.head
	}
	if n == 1 {
		return first.frame, 1
	}
	frame = append(make([]byte, 0, size), first.frame...)
	for _, m := range l.queue[1:n] {
		frame = append(frame, m.frame[m.head:]...)
	}
	return frame, n
}

// remove removes the first n messages from the queue. The rest, which did not fit into the frame,
// is sent at once, because it has already waited.
func (l *lane) remove(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.queue[:n] {
		l.bytes -= len(m.frame)
	}
	l.queue = slices.Delete(l.queue, 0, n)
	if len(l.queue) == 0 {
		l.urgent = false
	}
}
