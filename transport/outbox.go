package transport

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/memory"
)

const (
	// callQueueBytes limits the messages that wait on one call stream. Their callers wait, too, so
	// this limits the delay, not the memory.
	callQueueBytes = 64 << 20
	// callShareBytes is the maximum that one message counts towards the limit. Its caller holds it
	// in memory anyway, and messages interleave, so a large one must not keep small ones out of the
	// queue.
	callShareBytes = callQueueBytes / 4
	// controlQueueBytes and dataQueueBytes limit the messages queued by Send, which only the queue
	// keeps in memory. If a queue is full, the peer is so slow that the sender should get an error.
	// Control: seconds of heartbeats and votes of hundreds of groups. Data: for each group, a few
	// messages of the largest size that Raft groups send (1 MiB).
	controlQueueBytes = 4 << 20
	dataQueueBytes    = 32 << 20
)

var (
	errOutboxClosed = errors.New("connection ended")
	errOutboxFull   = errors.New("queue full")
)

// outMessage is an outgoing message. Its outbox's mutex guards the fields that change.
type outMessage struct {
	header header // the first frame's header, without the length
	body   []byte
	held   int64 // bytes to return to the gate when the message is gone
	// release, if set, is then called, so that the body can be reused.
	release func()
	// alone means that no other call is in progress on the stream, so no message is about to share its write.
	alone bool

	weight  int
	sent    int // bytes of the body passed to the network
	started bool
	gone    bool // fully written, or dropped
}

// outbox is the queue of messages for one stream. Messages take turns, a frame each; with fifo,
// each message is finished before the next begins.
type outbox struct {
	limit   int // in bytes
	share   int // the maximum that one message counts
	fifo    bool
	answers *memory.Budget // budget that the messages reserve; nil if they reserve none
	stats   *counters

	mu      sync.Mutex
	work    sync.Cond  // signals the writer that queue, ending or err has changed
	stream  sendStream // set by run
	writing bool       // a goroutine is writing a batch
	failed  error      // the error of a write
	queue   []*outMessage
	used    int // bytes that the queue counts
	waiting []*admission
	ending  bool  // the writer ends the stream after the queued messages
	err     error // why the outbox is closed; nil if it is open
}

// admission is a message that waits for room.
type admission struct {
	message *outMessage
	decided chan error // buffered; receives nil when the message is queued
}

func newOutbox(limit, share int, fifo bool, answers *memory.Budget, stats *counters) *outbox {
	o := &outbox{limit: limit, share: share, fifo: fifo, answers: answers, stats: stats}
	o.work.L = &o.mu
	return o
}

// push queues m, and waits for room until ctx ends. After an error, m was not queued and no part of
// it will be sent.
func (o *outbox) push(ctx context.Context, m *outMessage) error {
	o.mu.Lock()
	if o.fits(m) {
		o.enqueue(m)
		o.mu.Unlock()
		return nil
	}
	if err := o.closedFor(m); err != nil {
		o.mu.Unlock()
		return err
	}
	a := &admission{message: m, decided: make(chan error, 1)}
	o.waiting = append(o.waiting, a)
	o.mu.Unlock()

	select {
	case err := <-a.decided:
		return err
	case <-ctx.Done():
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if i := slices.Index(o.waiting, a); i >= 0 {
		o.removeWaiting(i)
		return cause.Of(ctx)
	}
	return <-a.decided // the outcome was decided while ctx ended
}

// removeWaiting ends a message that waits for room. The caller holds mu.
func (o *outbox) removeWaiting(i int) {
	m := o.waiting[i].message
	o.waiting = slices.Delete(o.waiting, i, i+1)
	o.end(m)
	o.admitWaiting() // a smaller message behind it may fit
}

// tryPush queues m, or fails at once.
func (o *outbox) tryPush(m *outMessage) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fits(m) {
		o.enqueue(m)
		return nil
	}
	if err := o.closedFor(m); err != nil {
		return err
	}
	return errOutboxFull
}

// fits weighs m, and reports whether there is room for it and no other message waits. The caller holds mu.
func (o *outbox) fits(m *outMessage) bool {
	m.weight = min(len(m.body)+firstHeader, o.share)
	return o.err == nil && !o.ending && len(o.waiting) == 0 && o.used+m.weight <= o.limit
}

// closedFor ends m if the outbox accepts no more messages, and returns why. The caller holds mu.
func (o *outbox) closedFor(m *outMessage) error {
	err := o.err
	if err == nil && o.ending {
		err = errOutboxClosed
	}
	if err != nil {
		o.end(m)
	}
	return err
}

func (o *outbox) enqueue(m *outMessage) {
	o.used += m.weight
	o.queue = append(o.queue, m)
	o.work.Signal()
}

// admitWaiting queues waiting messages in order, as long as there is room. The caller holds mu.
func (o *outbox) admitWaiting() {
	for len(o.waiting) > 0 {
		a := o.waiting[0]
		if o.used+a.message.weight > o.limit {
			return
		}
		o.waiting[0] = nil
		o.waiting = o.waiting[1:]
		o.enqueue(a.message)
		a.decided <- nil
	}
}

// end releases everything that m holds. The caller holds mu.
func (o *outbox) end(m *outMessage) {
	if m.gone {
		return
	}
	m.gone = true
	m.body = nil
	if m.held > 0 {
		o.answers.Give(m.held)
	}
	if m.release != nil {
		m.release()
	}
}

// abandon withdraws a queued message whose caller has given up. If any part of it may have been
// sent, abandon tells the peer and returns true.
func (o *outbox) abandon(m *outMessage) (started bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.drop(m)
	if m.started {
		o.cancel(m.header.id)
	}
	return m.started
}

// dropAnswer withdraws an answer that its caller no longer wants, whether queued or waiting. If a
// part was sent, a cancel frame follows, so that the reader can drop that part.
func (o *outbox) dropAnswer(id uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, m := range o.queue {
		if m.header.id == id && m.header.kind != frameCancel && !m.gone {
			o.drop(m)
			if m.started {
				o.cancel(id)
			}
			return
		}
	}
	if i := slices.IndexFunc(o.waiting, func(a *admission) bool { return a.message.header.id == id }); i >= 0 {
		a := o.waiting[i]
		o.removeWaiting(i)
		a.decided <- errCallerGone
	}
}

// drop ends m and leaves it in the queue for the writer to skip. The caller holds mu.
func (o *outbox) drop(m *outMessage) {
	if m.gone {
		return
	}
	o.end(m)
	o.used -= m.weight
	o.admitWaiting()
}

// cancel queues a cancel frame. It ignores the limit, because there are never more cancel frames
// than admitted messages. The caller holds mu.
func (o *outbox) cancel(id uint64) {
	if o.err == nil && !o.ending {
		o.enqueue(&outMessage{header: header{kind: frameCancel, id: id}})
	}
}

// gathering reports whether messages are about to be written, and leave room in their batch. A stream
// with a write in progress may have stalled.
func (o *outbox) gathering() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.writing && 0 < o.used && o.used < batchBytes/2
}

// hasStarted reports whether any part of m may have been sent.
func (o *outbox) hasStarted(m *outMessage) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return m.started
}

// close drops all messages. Those that wait to be queued fail with err.
func (o *outbox) close(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return
	}
	o.err = err
	for _, m := range o.queue {
		o.end(m)
	}
	for _, a := range o.waiting {
		o.end(a.message)
		a.decided <- err
	}
	o.queue, o.waiting = nil, nil
	o.work.Signal()
}

// finish makes the writer end the stream after the queued messages.
func (o *outbox) finish() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ending = true
	for _, a := range o.waiting {
		o.end(a.message)
		a.decided <- errOutboxClosed
	}
	o.waiting = nil
	o.work.Signal()
}
