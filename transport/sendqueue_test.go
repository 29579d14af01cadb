package transport

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit"
)

// pageStream stores what is written, one page per write.
type pageStream struct {
	pages  [][]byte
	closed bool
	err    error // the error that the next write returns
}

func (s *pageStream) Write(b []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	s.pages = append(s.pages, bytes.Clone(b))
	return len(b), nil
}

func (s *pageStream) SetWriteDeadline(time.Time) error { return nil }
func (s *pageStream) Close() error {
	s.closed = true
	return nil
}

// message returns a request with the ID and the total size of h.
func message(h header) *outMessage {
	h.kind = frameRequest
	return &outMessage{header: h, body: fill(int(h.total))}
}

// flush writes everything queued and returns the messages as the other side sees them, in order of completion.
func flush(t *testing.T, q *sendQueue) (ids []uint64, pages int) {
	t.Helper()
	q.finish()
	var s pageStream
	testkit.Must(t, q.run(&s))
	if !s.closed {
		t.Fatal("stream not ended")
	}
	in := newFrameReader(bytes.NewReader(bytes.Join(s.pages, nil)), new(counters),
		func(header) (bool, error) { return true, nil }, frameRequest, frameResponse)
	for {
		h, body, err := in.next()
		if err != nil {
			return ids, len(s.pages)
		}
		if h.kind == frameCancel {
			continue
		}
		if !bytes.Equal(body, fill(int(h.total))) {
			t.Fatalf("message %d arrives changed", h.id)
		}
		ids = append(ids, h.id)
	}
}

// The values of newSendQueue's argument fifo.
const (
	inOrder     = true
	interleaved = false
)

func newRequestQueue() *sendQueue {
	return newSendQueue(requestQueueBytes, requestShareBytes, interleaved, nil, new(counters))
}

// wantOrder checks the IDs of the messages that have arrived.
func wantOrder(t *testing.T, got, want []uint64) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("arrived %v, want %v", got, want)
	}
}

func TestSendQueueTakesTurns(t *testing.T) {
	q := newRequestQueue()
	testkit.Must(t, q.tryPush(message(header{id: 1, total: 1 << 20})))
	testkit.Must(t, q.tryPush(message(header{id: 2, total: 200 << 10})))
	testkit.Must(t, q.tryPush(message(header{id: 3, total: 100})))
	testkit.Must(t, q.tryPush(message(header{id: 4, total: 0})))
	ids, _ := flush(t, q)
	wantOrder(t, ids, []uint64{3, 4, 2, 1})
}

func TestSendQueueInOrder(t *testing.T) {
	q := newSendQueue(requestQueueBytes, requestQueueBytes, inOrder, nil, new(counters))
	for id, n := range []uint32{1 << 20, 0, 200 << 10, 100} {
		testkit.Must(t, q.tryPush(message(header{id: uint64(id), total: n})))
	}
	ids, _ := flush(t, q)
	wantOrder(t, ids, []uint64{0, 1, 2, 3})
}

func TestSendQueuePacksSmallMessages(t *testing.T) {
	q := newRequestQueue()
	const messages, size = 1000, 100
	for id := range uint64(messages) {
		testkit.Must(t, q.tryPush(message(header{id: id, total: size})))
	}
	ids, pages := flush(t, q)
	if want := messages*(size+firstHeader)/writeBytes + 1; len(ids) != messages || pages != want {
		t.Fatalf("%d messages in %d writes, want %d in %d", len(ids), pages, messages, want)
	}
}

func TestSendQueueBoundsBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, share = 1000, 500
		q := newSendQueue(limit, share, interleaved, nil, new(counters))
		testkit.Must(t, q.tryPush(message(header{id: 1, total: 400})))
		testkit.Must(t, q.tryPush(message(header{id: 2, total: 1 << 20}))) // counts as share
		if err := q.tryPush(message(header{id: 3, total: 100})); !errors.Is(err, errQueueFull) {
			t.Fatalf("got %v, want the queue to be full", err)
		}
		// Waiting messages are served in order: the smaller one does not overtake the other.
		pushed := make(chan uint64, 2)
		for _, m := range []*outMessage{message(header{id: 4, total: 300}), message(header{id: 5, total: 1})} {
			go func() {
				testkit.Must(t, q.push(t.Context(), m))
				pushed <- m.header.id
			}()
			synctest.Wait()
		}
		if len(pushed) != 0 {
			t.Fatalf("message %d was queued, want it to wait", <-pushed)
		}
		ended, cancel := context.WithCancel(t.Context())
		gaveUp := make(chan error, 1)
		go func() { gaveUp <- q.push(ended, message(header{id: 6, total: 1})) }()
		synctest.Wait()
		cancel()
		if err := <-gaveUp; !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want context.Canceled", err)
		}
		written, _ := q.fill(nil) // the first message is gone
		synctest.Wait()
		if len(written) == 0 || len(pushed) != 2 {
			t.Fatalf("%d of those who waited are queued, want 2", len(pushed))
		}
	})
}

func TestSendQueueAbandon(t *testing.T) {
	q := newRequestQueue()
	untouched := message(header{id: 1, total: 100})
	begun := message(header{id: 2, total: 1 << 20})
	written := message(header{id: 3, total: 10})
	testkit.Must(t, q.tryPush(begun))
	testkit.Must(t, q.tryPush(written))
	q.fill(nil)
	testkit.Must(t, q.tryPush(untouched))
	for what, test := range map[string]struct {
		m    *outMessage
		want bool
	}{"untouched": {untouched, false}, "begun": {begun, true}, "written": {written, true}} {
		if got := q.abandon(test.m); got != test.want {
			t.Errorf("%s: got started %t, want %t", what, got, test.want)
		}
	}
	if q.used != q.queueWeight() {
		t.Errorf("counts %d bytes, want %d", q.used, q.queueWeight())
	}
	var cancelled []uint64
	rest, _ := q.fill(nil)
	in := newFrameReader(bytes.NewReader(rest), new(counters), admitSmall, frameRequest)
	for {
		h, _, err := in.next()
		if err != nil {
			break
		}
		if h.kind != frameCancel {
			t.Fatalf("message %d was sent", h.id)
		}
		cancelled = append(cancelled, h.id)
	}
	if len(cancelled) != 2 || cancelled[0]+cancelled[1] != 5 {
		t.Fatalf("cancelled %v, want 2 and 3", cancelled)
	}
}

// queueWeight is what used must be.
func (q *sendQueue) queueWeight() (n int) {
	for _, m := range q.messages {
		if !m.gone {
			n += m.weight
		}
	}
	return n
}

func TestSendQueueReleasesWhatItHolds(t *testing.T) {
	const limit = 1 << 20
	for what, finish := range map[string]func(*sendQueue){
		"written": func(q *sendQueue) { flush(t, q) },
		"closed":  func(q *sendQueue) { q.close(errors.New("gone")) },
		"dropped": func(q *sendQueue) {
			q.fill(nil)
			q.dropAnswer(1)
			q.dropAnswer(2)
			q.dropAnswer(3)
		},
	} {
		g := &memory.Budget{MaxBytes: 1 << 30}
		q := newSendQueue(limit, limit, interleaved, g, new(counters))
		for id := range uint64(3) {
			m := message(header{id: id + 1, total: 200 << 10})
			m.held = 200 << 10
			g.Charge(m.held)
			testkit.Must(t, q.tryPush(m))
		}
		finish(q)
		if n := g.Used(); n != 0 {
			t.Errorf("%s: %d bytes are still held", what, n)
		}
	}
	// A message that arrives too late is also released.
	g := &memory.Budget{MaxBytes: 1 << 30}
	q := newSendQueue(limit, limit, interleaved, g, new(counters))
	q.close(errors.New("gone"))
	m := message(header{id: 1, total: 10})
	m.held = 10
	g.Charge(m.held)
	if err := q.push(context.Background(), m); err == nil || g.Used() != 0 {
		t.Errorf("late: got %v and %d bytes held, want an error and none", err, g.Used())
	}
}

func TestSendQueueDropsAnAnswerThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &memory.Budget{MaxBytes: 1 << 30}
		const limit = 200
		q := newSendQueue(limit, limit, interleaved, g, new(counters))
		testkit.Must(t, q.tryPush(message(header{id: 1, total: 100})))
		unwanted, behind := make(chan error, 1), make(chan error, 1)
		m := message(header{id: 2, total: 150})
		m.held = 150
		g.Charge(m.held)
		go func() { unwanted <- q.push(t.Context(), m) }()
		synctest.Wait()
		go func() { behind <- q.push(t.Context(), message(header{id: 3, total: 10})) }()
		synctest.Wait()
		q.dropAnswer(2)
		if err := <-unwanted; !errors.Is(err, errCallerGone) || g.Used() != 0 {
			t.Errorf("got %v and %d bytes held, want %v and none", err, g.Used(), errCallerGone)
		}
		testkit.Must(t, <-behind)
		ids, _ := flush(t, q)
		wantOrder(t, ids, []uint64{1, 3})
	})
}

func TestSendQueueCloseWakesEverybody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 100
		q := newSendQueue(limit, limit, interleaved, nil, new(counters))
		testkit.Must(t, q.tryPush(message(header{id: 1, total: 76})))
		gone := errors.New("gone")
		pushed, ran := make(chan error, 1), make(chan error, 1)
		go func() { pushed <- q.push(t.Context(), message(header{id: 2, total: 76})) }()
		synctest.Wait()
		q.close(gone)
		if err := <-pushed; !errors.Is(err, gone) {
			t.Fatalf("push: got %v, want %v", err, gone)
		}
		go func() { ran <- q.run(&pageStream{}) }()
		if err := <-ran; err != nil {
			t.Fatalf("run: got %v, want nil", err)
		}
	})
}

func TestSendQueueReportsAStall(t *testing.T) {
	q := newRequestQueue()
	testkit.Must(t, q.tryPush(message(header{id: 1, total: 10})))
	err := q.run(&pageStream{err: os.ErrDeadlineExceeded})
	if code, reason := stallCode(err); code != codeStalled || reason != "you did not read for 10s" {
		t.Fatalf("got code %d, %q", code, reason)
	}
	if code, _ := stallCode(errors.New("broken")); code != codeClosed {
		t.Fatalf("got code %d, want %d", code, codeClosed)
	}
}

func TestOnlyAnAcceptedMessageIsReleased(t *testing.T) {
	q := newSendQueue(1<<20, 1<<20, true, nil, new(counters))
	released := 0
	push := func(id uint64, size uint32) error {
		m := message(header{id: id, total: size})
		m.release = func(byte, []byte) { released++ }
		return q.tryPush(m)
	}
	testkit.Must(t, push(1, 900<<10))
	if err := push(2, 900<<10); err == nil || released != 0 {
		t.Fatalf("a full queue: got %v and %d releases, want an error and none", err, released)
	}
	flush(t, q)
	if err := push(3, 10); err == nil || released != 1 {
		t.Errorf("an ended queue: got %v and %d releases, want an error and one for the written message", err, released)
	}
}
