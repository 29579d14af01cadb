package raftnet

import (
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/transport"
)

// sendQueue holds the messages to one node that wait for one transport.Queue. Each has its own goroutine, so
// that entries that cannot be sent do not delay heartbeats.
type sendQueue struct {
	net   *Net
	node  string
	id    transport.Queue
	limit int       // maximum size of the queue in bytes
	wake  wait.Flag // capacity 1: wakes the goroutine

	mu       sync.Mutex
	messages []outgoing // any goroutine may append; only the queue's goroutine removes
	bytes    int
	urgent   bool      // a queued message must not wait
	due      time.Time // when the oldest queued message has waited long enough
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

func newSendQueue(n *Net, node string, id transport.Queue, limit int) *sendQueue {
	return &sendQueue{net: n, node: node, id: id, limit: limit, wake: wait.NewFlag()}
}

// push sends or queues m, or drops it when the queue is full. It never blocks. If the queue is empty, it
// accepts a message that is larger than the limit, which Raft would otherwise retry forever.
func (q *sendQueue) push(m outgoing) {
	if !m.lazy && q.empty() && q.transmit(m.frame, 1) {
		return
	}
	q.mu.Lock()
	if len(q.messages) >= queueMessages || (len(q.messages) > 0 && q.bytes+len(m.frame) > q.limit) {
		q.mu.Unlock()
		q.net.count.queueFull.Add(1)
		return
	}
	wake := false
	if len(q.messages) == 0 {
		q.due = nextBeat(time.Now())
		wake = true
	}
	if !m.lazy && !q.urgent {
		q.urgent = true
		wake = true
	}
	q.messages = append(q.messages, m)
	q.bytes += len(m.frame)
	q.mu.Unlock()
	if wake {
		q.wake.Raise()
	}
}

// empty reports whether all earlier messages have been passed to the transport.
func (q *sendQueue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.messages) == 0
}

// nextBeat returns when lazy messages queued now are sent: at the next multiple of lazyDelay by the
// wall clock. The cost of an idle node is its wake-ups, and this way all its queues send at the same
// time, as do all nodes whose clocks agree. A clock that jumps only changes one wait, by up to
// lazyDelay.
func nextBeat(now time.Time) time.Time {
	return now.Add(lazyDelay - now.Sub(now.Truncate(lazyDelay)))
}

// run sends messages until stop is closed. Then it still sends what can be sent at once: the queue
// is bounded and its groups are closed.
func (q *sendQueue) run(stop <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		d, queued := q.delay()
		if queued && d <= 0 {
			runtime.Gosched() // let others queue messages that can share the frame
			if q.send() {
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
		case <-q.wake:
		case <-stop:
			return
		}
	}
}

// delay returns how long the queued messages may still wait.
func (q *sendQueue) delay() (d time.Duration, queued bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.messages) == 0 {
		return 0, false
	}
	if q.urgent {
		return 0, true
	}
	return time.Until(q.due), true
}

// send sends the oldest messages as one frame. It returns false when the transport cannot currently
// take it. Then the messages stay queued until they expire, because a request that fails at once would
// start Raft's back-off.
func (q *sendQueue) send() bool {
	frame, n := q.pack(time.Now())
	if n > 0 && !q.transmit(frame, n) {
		return false
	}
	q.remove(n)
	return true
}

// transmit passes a frame of n messages to the transport. It returns false if that may be retried.
func (q *sendQueue) transmit(frame []byte, n int) bool {
	err := q.net.cfg.Sender.Send(q.node, q.id, frame)
	if errors.Is(err, transport.ErrNotSent) {
		q.net.count.retries.Add(1)
		return false
	}
	if err != nil {
		q.net.count.unsent.Add(uint64(n))
		q.net.cfg.Logger.Warn("cannot send raft messages", slog.String("node", q.node), slog.Int("messages", n),
			slog.Int("bytes", len(frame)), slog.Any("error", err))
		return true
	}
	q.net.count.framesSent.Add(1)
	q.net.count.messagesSent.Add(uint64(n))
	q.net.count.coalesced.Add(uint64(n - 1))
	return true
}

// pack drops expired messages and returns the frame of the first n messages: those to one server,
// up to maxFrameBytes.
func (q *sendQueue) pack(now time.Time) (frame []byte, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	before := len(q.messages)
	q.messages = slices.DeleteFunc(q.messages, func(m outgoing) bool {
		expired := !now.Before(m.expires)
		if expired {
			q.bytes -= len(m.frame)
		}
		return expired
	})
	q.net.count.expired.Add(uint64(before - len(q.messages)))
	if len(q.messages) == 0 {
		q.urgent = false
		return nil, 0
	}
	first := q.messages[0]
	size := len(first.frame)
	for n = 1; n < len(q.messages); n++ {
		m := q.messages[n]
		if m.destination != first.destination || size+len(m.frame)-m.head > maxFrameBytes {
			break
		}
		size += len(m.frame) - m.head
	}
	if n == 1 {
		return first.frame, 1
	}
	frame = append(make([]byte, 0, size), first.frame...)
	for _, m := range q.messages[1:n] {
		frame = append(frame, m.frame[m.head:]...)
	}
	return frame, n
}

// remove removes the first n messages from the queue. The rest, which did not fit into the frame,
// is sent at once, because it has already waited.
func (q *sendQueue) remove(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.messages[:n] {
		q.bytes -= len(m.frame)
	}
	q.messages = slices.Delete(q.messages, 0, n)
	if len(q.messages) == 0 {
		q.urgent = false
	}
}
