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
	// requestQueueBytes limits the messages that wait on one request stream. Their callers wait, too, so
	// this limits the delay, not the memory.
	requestQueueBytes = 64 << 20
	// requestShareBytes is the maximum that one message counts towards the limit. Its caller holds it
	// in memory anyway, and messages interleave, so a large one must not keep small ones out of the
	// queue.
	requestShareBytes = requestQueueBytes / 4
	// controlQueueBytes and dataQueueBytes limit the messages queued by Send, which only the queue
	// keeps in memory. If a queue is full, the peer is so slow that the sender should get an error.
	// Control: seconds of heartbeats and votes of hundreds of groups. Data: for each group, a few
	// messages of the largest size that Raft groups send (1 MiB).
	controlQueueBytes = 4 << 20
	dataQueueBytes    = 32 << 20
)

var (
	errQueueClosed = errors.New("connection ended")
	errQueueFull   = errors.New("queue full")
)

// outMessage is an outgoing message. Its sendQueue's mutex guards the fields that change.
type outMessage struct {
	header header // the first frame's header, without the length
	body   []byte
	held   int64 // bytes to return to the gate when the message is gone
	// release, if set, is then called with the method of the answered request, so that the body can be reused.
	release func(method byte, body []byte)
	method  byte
	// alone means that no other request is in progress on the stream, so no message is about to share its write.
	alone bool

	weight  int
	sent    int // bytes of the body passed to the network
	started bool
	gone    bool // fully written, or dropped
}

// sendQueue is the queue of messages for one stream. Messages take turns, a frame each; with fifo,
// each message is finished before the next begins.
type sendQueue struct {
	limit   int // in bytes
	share   int // the maximum that one message counts
	fifo    bool
	answers *memory.Budget // budget that the messages reserve; nil if they reserve none
	stats   *counters

	mu       sync.Mutex
	work     sync.Cond  // signals the writer that messages, ending or err has changed
	stream   sendStream // set by run
	writing  bool       // a goroutine is writing to the stream
	failed   error      // the error of a write
	messages []*outMessage
	used     int // bytes that the queue counts
	waiting  []*admission
	ending   bool  // the writer ends the stream after the queued messages
	err      error // why the sendQueue is closed; nil if it is open
}

// admission is a message that waits for room.
type admission struct {
	message *outMessage
	decided chan error // buffered; receives nil when the message is queued
}

func newSendQueue(limit, share int, fifo bool, answers *memory.Budget, stats *counters) *sendQueue {
	q := &sendQueue{limit: limit, share: share, fifo: fifo, answers: answers, stats: stats}
	q.work.L = &q.mu
	return q
}

// push queues m, and waits for room until ctx ends. After an error, m was not queued and no part of
// it will be sent.
func (q *sendQueue) push(ctx context.Context, m *outMessage) error {
	q.mu.Lock()
	if q.fits(m) {
		q.enqueue(m)
		q.mu.Unlock()
		return nil
	}
	if err := q.closedFor(m); err != nil {
		q.mu.Unlock()
		return err
	}
	a := &admission{message: m, decided: make(chan error, 1)}
	q.waiting = append(q.waiting, a)
	q.mu.Unlock()

	select {
	case err := <-a.decided:
		return err
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.Index(q.waiting, a); i >= 0 {
		q.removeWaiting(i)
		return cause.Of(ctx)
	}
	return <-a.decided // the outcome was decided while ctx ended
}

// removeWaiting ends a message that waits for room. The caller holds mu.
func (q *sendQueue) removeWaiting(i int) {
	m := q.waiting[i].message
	q.waiting = slices.Delete(q.waiting, i, i+1)
	q.end(m)
	q.admitWaiting() // a smaller message behind it may fit
}

// tryPush queues m, or fails at once. Then it does not release the body, which the caller may send again.
func (q *sendQueue) tryPush(m *outMessage) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.fits(m) {
		q.enqueue(m)
		return nil
	}
	m.release = nil
	if err := q.closedFor(m); err != nil {
		return err
	}
	return errQueueFull
}

// fits weighs m, and reports whether there is room for it and no other message waits. The caller holds mu.
func (q *sendQueue) fits(m *outMessage) bool {
	m.weight = min(len(m.body)+firstHeader, q.share)
	return q.err == nil && !q.ending && len(q.waiting) == 0 && q.used+m.weight <= q.limit
}

// closedFor ends m if the sendQueue accepts no more messages, and returns why. The caller holds mu.
func (q *sendQueue) closedFor(m *outMessage) error {
	err := q.err
	if err == nil && q.ending {
		err = errQueueClosed
	}
	if err != nil {
		q.end(m)
	}
	return err
}

func (q *sendQueue) enqueue(m *outMessage) {
	q.used += m.weight
	q.messages = append(q.messages, m)
	q.work.Signal()
}

// admitWaiting queues waiting messages in order, as long as there is room. The caller holds mu.
func (q *sendQueue) admitWaiting() {
	for len(q.waiting) > 0 {
		a := q.waiting[0]
		if q.used+a.message.weight > q.limit {
			return
		}
		q.waiting[0] = nil
		q.waiting = q.waiting[1:]
		q.enqueue(a.message)
		a.decided <- nil
	}
}

// end releases everything that m holds. The caller holds mu.
func (q *sendQueue) end(m *outMessage) {
	if m.gone {
		return
	}
	m.gone = true
	if m.held > 0 {
		q.answers.Give(m.held)
	}
	if m.release != nil {
		m.release(m.method, m.body)
	}
	m.body = nil
}

// abandon withdraws a queued message whose caller has given up. If any part of it may have been
// sent, abandon tells the peer and returns true.
func (q *sendQueue) abandon(m *outMessage) (started bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.drop(m)
	if m.started {
		q.cancel(m.header.id)
	}
	return m.started
}

// dropAnswer withdraws an answer that its caller no longer wants, whether queued or waiting. If a
// part was sent, a cancel frame follows, so that the reader can drop that part.
func (q *sendQueue) dropAnswer(id uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.messages {
		if m.header.id == id && m.header.kind != frameCancel && !m.gone {
			q.drop(m)
			if m.started {
				q.cancel(id)
			}
			return
		}
	}
	if i := slices.IndexFunc(q.waiting, func(a *admission) bool { return a.message.header.id == id }); i >= 0 {
		a := q.waiting[i]
		q.removeWaiting(i)
		a.decided <- errCallerGone
	}
}

// drop ends m and leaves it in the queue for the writer to skip. The caller holds mu.
func (q *sendQueue) drop(m *outMessage) {
	if m.gone {
		return
	}
	q.end(m)
	q.used -= m.weight
	q.admitWaiting()
}

// cancel queues a cancel frame. It ignores the limit, because there are never more cancel frames
// than admitted messages. The caller holds mu.
func (q *sendQueue) cancel(id uint64) {
	if q.err == nil && !q.ending {
		q.enqueue(&outMessage{header: header{kind: frameCancel, id: id}})
	}
}

// gathering reports whether messages are about to be written, and leave room in their write. A stream
// with a write in progress may have stalled.
func (q *sendQueue) gathering() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.writing && 0 < q.used && q.used < writeBytes/2
}

// hasStarted reports whether any part of m may have been sent.
func (q *sendQueue) hasStarted(m *outMessage) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return m.started
}

// close drops all messages. Those that wait to be queued fail with err.
func (q *sendQueue) close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.err != nil {
		return
	}
	q.err = err
	for _, m := range q.messages {
		q.end(m)
	}
	for _, a := range q.waiting {
		q.end(a.message)
		a.decided <- err
	}
	q.messages, q.waiting = nil, nil
	q.work.Signal()
}

// finish makes the writer end the stream after the queued messages.
func (q *sendQueue) finish() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ending = true
	for _, a := range q.waiting {
		q.end(a.message)
		a.decided <- errQueueClosed
	}
	q.waiting = nil
	q.work.Signal()
}
