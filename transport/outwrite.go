package transport

import (
	"io"
	"runtime"
	"sync"
	"time"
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

	// writeWait is how long a batch may wait for a peer to read. A healthy peer's readers only ever
	// wait for their own memory, and answers to a peer that does not read occupy the budget of all.
	writeWait = 10 * time.Second
)

var batches = sync.Pool{New: func() any {
	b := make([]byte, 0, batchBytes)
	return &b
}}

// sendStream is the part of a stream that the writer needs.
type sendStream interface {
	io.WriteCloser
	SetWriteDeadline(time.Time) error
}

// run writes until the outbox is closed (nil), finished (nil, and the stream is ended) or a write fails.
func (o *outbox) run(s sendStream) error {
	o.mu.Lock()
	o.stream = s
	for o.await() {
		if !o.queue[0].alone {
			o.mu.Unlock()
			runtime.Gosched() // let others queue messages that can share the write
			o.mu.Lock()
		}
		o.writeBatch()
	}
	failed, closed := o.failed, o.err != nil
	o.mu.Unlock()
	if failed != nil || closed {
		return failed
	}
	return s.Close()
}

// await returns true when there is something to write, and false at the end. The caller holds mu.
func (o *outbox) await() bool {
	for o.writing || len(o.queue) == 0 && !o.ending && o.err == nil && o.failed == nil {
		o.work.Wait()
	}
	return len(o.queue) > 0 && o.failed == nil
}

// claim queues a small message for its caller to write, which saves waking the writer; writeClaimed must follow.
// It returns false, and does nothing, unless the message is alone and the outbox is idle.
func (o *outbox) claim(m *outMessage) bool {
	if !m.alone || len(m.body) > framePayload {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stream == nil || o.writing || o.failed != nil || len(o.queue) > 0 || !o.fits(m) {
		return false
	}
	o.writing = true
	o.used = o.used + m.weight
	o.queue = append(o.queue, m)
	return true
}

// writeClaimed writes the message of claim. It may block for writeWait.
func (o *outbox) writeClaimed() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.writeBatch(); len(o.queue) > 0 || o.ending || o.err != nil || o.failed != nil {
		o.work.Signal()
	}
}

// writeBatch writes one batch. The caller holds mu, which is released meanwhile.
func (o *outbox) writeBatch() {
	o.writing = true
	buf := batches.Get().(*[]byte)
	batch, frames := o.fill((*buf)[:0])
	o.mu.Unlock()
	err := o.write(o.stream, batch, frames)
	*buf = batch
	batches.Put(buf)
	o.mu.Lock()
	o.writing, o.failed = false, err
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

// fill packs queued messages into one batch. The caller holds mu while the bodies are copied, so that a
// call that gave up can reuse its request's memory at once.
func (o *outbox) fill(batch []byte) (_ []byte, frames int) {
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
