package transport

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/memory"
)

const (
	// batchBytes is the size of one write to a stream: some 45 packets, so that small messages of
	// many callers share writes. A new message waits at most for one such write before its turn.
	batchBytes = 64 << 10
	// framePayload is the payload of one frame of a large message, so that two frames share a batch. It
	// is well below maxFrameBytes, which limits what others may send us.
	framePayload = 32 << 10
	// minFramePayload is the minimum room in a batch for a piece of a large message. With less, the
	// message waits for the next batch instead of being cut into tiny frames.
	minFramePayload = 4 << 10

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

	// writeWait is how long a batch may wait for a peer to read. A healthy peer's readers only ever
	// wait for their own memory, and answers to a peer that does not read occupy the budget of all.
	writeWait = 10 * time.Second
)

var (
	errOutboxClosed = errors.New("connection ended")
	errOutboxFull   = errors.New("queue full")
)

var batches = sync.Pool{New: func() any { b := make([]byte, 0, batchBytes); return &b }}

// outMessage is an outgoing message. Its outbox's mutex guards the fields that change.
type outMessage struct {
	header header // the first frame's header, without the length
	body   []byte
	held   int64 // bytes to return to the gate when the message is gone
	// release, if set, is then called, so that the body can be reused.
	release func()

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
	work    sync.Cond // signals the writer that queue, ending or err has changed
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
	if o.admit(m) {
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
	if o.admit(m) {
		return nil
	}
	if err := o.closedFor(m); err != nil {
		return err
	}
	return errOutboxFull
}

// admit queues m if there is room and no other message waits. The caller holds mu.
func (o *outbox) admit(m *outMessage) bool {
	m.weight = min(len(m.body)+firstHeader, o.share)
	if o.err != nil || o.ending || len(o.waiting) > 0 || o.used+m.weight > o.limit {
		return false
	}
	o.enqueue(m)
	return true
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

// sendStream is the part of a stream that the writer needs.
type sendStream interface {
	io.WriteCloser
	SetWriteDeadline(time.Time) error
}

// run writes until the outbox is closed (nil), finished (nil, and the stream is ended) or a write fails.
func (o *outbox) run(s sendStream) error {
	for o.await() {
		runtime.Gosched() // let others queue messages that can share the write
		buf := batches.Get().(*[]byte)
		batch, frames := o.fill((*buf)[:0])
		err := o.write(s, batch, frames)
		*buf = batch
		batches.Put(buf)
		if err != nil {
			return err
		}
	}
	o.mu.Lock()
	closed := o.err != nil
	o.mu.Unlock()
	if closed {
		return nil
	}
	return s.Close()
}

func (o *outbox) write(s sendStream, batch []byte, frames int) error {
	if len(batch) == 0 {
		return nil // all queued messages had been dropped
	}
	if err := s.SetWriteDeadline(time.Now().Add(writeWait)); err != nil {
		return err
	}
	if _, err := s.Write(batch); err != nil {
		return err
	}
	o.stats.writesOut.Add(1)
	o.stats.framesOut.Add(uint64(frames))
	o.stats.bytesOut.Add(uint64(len(batch)))
	return nil
}

// await returns true when there is something to write, and false at the end.
func (o *outbox) await() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) == 0 && !o.ending && o.err == nil {
		o.work.Wait()
	}
	return len(o.queue) > 0
}

// fill packs queued messages into one batch. It copies the bodies with the mutex held, so that a
// caller that gave up can reuse its request's memory at once.
func (o *outbox) fill(batch []byte) (_ []byte, frames int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queue) > 0 {
		m := o.queue[0]
		if m.gone {
			o.pop()
			continue
		}
		left := len(m.body) - m.sent
		room := batchBytes - len(batch) - firstHeader
		if room < min(left, minFramePayload) {
			break
		}
		n := min(left, room, framePayload)
		batch = m.nextHeader(n).append(batch)
		batch = append(batch, m.body[m.sent:m.sent+n]...)
		frames++
		m.started = true
		m.sent += n
		switch {
		case m.sent == len(m.body):
			o.pop()
			o.used -= m.weight
			o.end(m)
		case !o.fifo:
			o.pop()
			o.queue = append(o.queue, m)
		}
	}
	o.admitWaiting()
	return batch, frames
}

func (o *outbox) pop() {
	o.queue[0] = nil
	o.queue = o.queue[1:]
}

func (m *outMessage) nextHeader(n int) header {
	h := m.header
	if m.started {
		h = header{kind: frameMore, id: m.header.id}
	}
	h.length = uint32(n)
	return h
}
