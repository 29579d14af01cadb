package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/transport/certs"
)

// errUnsent means that the connection ended before any part of the request was sent, so another
// connection may be tried.
var errUnsent = errors.New("connection ended before the request was sent")

// Call sends a request to a node and returns its answer. It waits for a connection until ctx ends,
// unless the node's address is unknown or its identity is refused. It never retries a request that
// may have been sent. req must not change until Call returns.
func (t *Transport) Call(ctx context.Context, to string, method byte, req []byte) ([]byte, error) {
	answer, _, err := t.requestVia(ctx, "node "+to, func() (*link, error) { return t.linkTo(forRequests, to) }, method, req)
	return answer, err
}

// CallAddr is like Call, but calls whichever node of our cluster is at addr, "host:port". It also
// returns the identity of that node. If the caller is a node, the other may belong to any cluster of the same name.
func (t *Transport) CallAddr(ctx context.Context, addr string, method byte, req []byte) ([]byte, certs.Identity, error) {
	return t.requestVia(ctx, "node at "+addr, func() (*link, error) { return t.linkAt(forRequests, addr) }, method, req)
}

func (t *Transport) requestVia(
	ctx context.Context, peer string, find func() (*link, error), method byte, req []byte,
) ([]byte, certs.Identity, error) {
	if len(req) > t.cfg.MaxMessageBytes {
		return nil, certs.Identity{}, notSent(peer, fmt.Errorf("request of %d bytes, want at most %d",
			len(req), t.cfg.MaxMessageBytes))
	}
	for {
		l, err := find()
		if err != nil {
			return nil, certs.Identity{}, notSent(peer, err)
		}
		conn, err := t.connection(ctx, l)
		if errors.Is(err, errLinkClosed) {
			continue // find returns another one, or ErrClosed
		}
		if err != nil {
			return nil, certs.Identity{}, notSent(peer, err)
		}
		answer, err := conn.nextStream().roundTrip(ctx, method, req)
		if errors.Is(err, errUnsent) && ctx.Err() == nil {
			continue // get waits for the next connection, and observes the pause between attempts
		}
		if err != nil {
			return nil, conn.peer, err
		}
		return answer, conn.peer, nil
	}
}

// errConnectWait is not context.DeadlineExceeded, because the caller's own deadline has not passed.
var errConnectWait error = cause.Internal("no connection in time")

// connection waits for a connection for at most ConnectWait. It needs no timer if there is a
// connection already.
func (t *Transport) connection(ctx context.Context, l *link) (*dialledConn, error) {
	if t.cfg.ConnectWait == 0 {
		return l.get(ctx)
	}
	if conn := l.up(); conn != nil {
		return conn, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, t.cfg.ConnectWait, errConnectWait)
	defer cancel()
	return l.get(ctx)
}

// maxDirectRequest is the size of the largest request that its caller writes itself. It fits the smallest socket buffer.
const maxDirectRequest = 4 << 10

// requestStream carries requests in one direction and answers in the other.
type requestStream struct {
	conn    *dialledConn
	stream  stream
	out     *sendQueue
	greeted bool // the welcome has already been read

	outcomes sync.Pool // of empty channels; not global, because a simulation owns the channels that it makes

	mu         sync.Mutex
	lastID     uint64
	aloneID    uint64 // the last request that began while no other was in progress
	answeredID uint64 // the request that was answered last
	pending    map[uint64]pendingRequest
	ended      bool // the reader has stopped: no more answers will arrive
}

// pendingRequest is a request that waits for its answer.
type pendingRequest struct {
	done   chan<- outcome
	memory Memory // may be nil
	taken  *int   // bytes of memory that the answer has; guarded by the stream's mu until there is an outcome
}

// outcome is the result of a request: an answer, a RemoteError, or the end of the stream.
type outcome struct {
	answer []byte
	err    error
	ended  error // why no answer will arrive
}

func newRequestStream(d *dialledConn, s stream, greeted bool) *requestStream {
	return &requestStream{
		conn:    d,
		stream:  s,
		out:     newSendQueue(requestQueueBytes, requestShareBytes, false, nil, &d.t.stats),
		greeted: greeted,
		pending: make(map[uint64]pendingRequest),
	}
}

func (s *requestStream) roundTrip(ctx context.Context, method byte, req []byte) (answer []byte, err error) {
	deadline, err := deadlineMS(ctx)
	if err != nil {
		return nil, notSent(s.conn.peer.String(), err)
	}
	done, ok := s.outcomes.Get().(chan outcome)
	if !ok {
		done = make(chan outcome, 1)
	}
	memory, taken := memoryOfRequest(ctx)
	defer func() {
		if err != nil && memory != nil && *taken > 0 {
			memory.Give(*taken)
		}
	}()
	m := &outMessage{body: req, header: header{kind: frameRequest, method: method, total: uint32(len(req)), deadline: deadline}}
	drained, ok := s.register(m, pendingRequest{done, memory, taken})
	if !ok {
		return nil, errUnsent
	}
	id := m.header.id
	if err := s.send(ctx, m, drained); err != nil {
		s.forget(id)
		if ctx.Err() != nil {
			return nil, notSent(s.conn.peer.String(), err)
		}
		return nil, errUnsent
	}
	select {
	case o := <-done:
		s.outcomes.Put(done) // a request gets only one outcome
		if errors.Is(o.err, ErrNoMemory) {
			s.out.abandon(m) // the rest of the answer is not needed
		}
		return s.conclude(m, o)
	case <-ctx.Done():
	}
	if !s.forget(id) {
		return s.conclude(m, <-done) // the outcome was decided while ctx ended
	}
	if s.out.abandon(m) {
		return nil, lost(s.conn.peer.String(), cause.Of(ctx))
	}
	return nil, notSent(s.conn.peer.String(), cause.Of(ctx))
}

// send queues a request. It writes a small one itself if that cannot block, which saves waking the writer: an empty TCP
// buffer always has room for it, but QUIC may wait for its congestion window.
func (s *requestStream) send(ctx context.Context, m *outMessage, drained bool) error {
	if drained && len(m.body) <= maxDirectRequest && s.conn.session.carrier() == CarrierTCP && s.out.writeIfIdle(m) {
		return nil
	}
	return s.out.push(ctx, m)
}

var errPeerClosing = errors.New("the other side is shutting down")

// conclude converts an outcome to the results of Call.
func (s *requestStream) conclude(m *outMessage, o outcome) ([]byte, error) {
	switch {
	case isRefusal(o.err, errNoCluster):
		return nil, notSent(s.conn.peer.String(), fmt.Errorf("%w: %s", ErrOtherCluster, errNoCluster.Message))
	case isRefusal(o.err, errShuttingDown):
		return nil, notSent(s.conn.peer.String(), errPeerClosing)
	case o.ended == nil:
		return o.answer, o.err
	case s.out.hasStarted(m):
		return nil, lost(s.conn.peer.String(), o.ended)
	default:
		return nil, errUnsent
	}
}

// deadlineMS returns the milliseconds until ctx's deadline for the wire. It returns at least 1,
// because 0 means no deadline there.
func deadlineMS(ctx context.Context) (uint32, error) {
	if ctx.Err() != nil {
		return 0, cause.Of(ctx)
	}
	at, ok := ctx.Deadline()
	if !ok {
		return 0, nil
	}
	left := time.Until(at).Milliseconds() + 1
	return uint32(min(max(left, 1), int64(math.MaxUint32))), nil
}

// register adds a request and numbers its message, unless the stream has ended. drained means that the peer has read
// all earlier requests.
func (s *requestStream) register(m *outMessage, w pendingRequest) (drained, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false, false
	}
	drained = s.aloneID == s.lastID && s.answeredID == s.lastID
	s.lastID++
	s.pending[s.lastID] = w
	m.header.id, m.alone = s.lastID, len(s.pending) == 1
	if m.alone {
		s.aloneID = s.lastID
	}
	return drained, true
}

// forget removes a request and reports whether it was still waiting. If not, its outcome is in its
// channel.
func (s *requestStream) forget(id uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.pending[id]
	delete(s.pending, id)
	return ok
}

// deliver passes an outcome to its request, unless the caller has left.
func (s *requestStream) deliver(id uint64, o outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w, ok := s.pending[id]; ok {
		delete(s.pending, id)
		if o.err == nil { // a refusal may come before the request has been read
			s.answeredID = id
		}
		w.done <- o
	}
}

// admit accepts an answer only if a request waits for it and has memory for it.
func (s *requestStream) admit(h header) (bool, error) {
	s.mu.Lock()
	w, ok := s.pending[h.id]
	fits := int64(h.total) <= int64(s.conn.t.cfg.MaxMessageBytes)
	room := ok && fits && takeMemory(w.memory, w.taken, int(h.total))
	s.mu.Unlock()
	switch {
	case ok && !fits:
		s.deliver(h.id, outcome{err: &RemoteError{Code: CodeFailed, Message: fmt.Sprintf(
			"answer of %d bytes, want at most %d", h.total, s.conn.t.cfg.MaxMessageBytes)}})
	case ok && !room:
		s.deliver(h.id, outcome{err: fmt.Errorf("%w: %d bytes", ErrNoMemory, h.total)})
	}
	return room, nil
}

// buffer returns the caller's buffer for an answer, if it has one.
func (s *requestStream) buffer(h header) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m, ok := s.pending[h.id].memory.(bufferedMemory); ok {
		return m.Buffer(int(h.total))
	}
	return nil
}

// read delivers answers until the stream ends.
func (s *requestStream) read() {
	err := s.readAnswers()
	// First stop sending, then tell the callers whether their requests were sent.
	s.out.close(err)
	s.mu.Lock()
	s.ended = true
	pending := s.pending
	s.pending = nil
	s.mu.Unlock()
	s.conn.streamEnded(err)
	reason := s.conn.reason(err)
	for _, w := range pending {
		w.done <- outcome{ended: reason}
	}
}

func (s *requestStream) readAnswers() error {
	if !s.greeted {
		if err := s.conn.readWelcome(s.stream, streamRequests); err != nil {
			return err
		}
	}
	in := newFrameReader(s.stream, &s.conn.t.stats, s.admit, frameResponse, frameError)
	in.buffer = s.buffer
	for {
		h, body, err := in.next()
		if err != nil {
			return err
		}
		switch h.kind {
		case frameResponse:
			s.deliver(h.id, outcome{answer: body})
		case frameError:
			s.deliver(h.id, outcome{err: &RemoteError{Code: Code(h.method), Message: string(body)}})
		case frameCancel:
			// This is the end of an answer that we gave up. The frameReader has dropped the part that had
			// arrived.
		}
	}
}

// reason returns why the connection has ended, if it has, instead of the error seen on one stream.
func (d *dialledConn) reason(err error) error {
	if d.session.Context().Err() != nil {
		return context.Cause(d.session.Context())
	}
	if errors.Is(err, io.EOF) {
		return errPeerClosing
	}
	return err
}

// Send queues a one-way message to a node and never blocks. It returns ErrNotSent if the queue is
// full or there is no connection yet, which it then starts to dial. nil does not mean that the
// message will arrive. msg must not be changed afterwards.
func (t *Transport) Send(to string, queue Queue, msg []byte) error {
	return t.sendOrRefuse(to, queue, msg, nil)
}

// SendAndRecycle is Send, but passes msg to memory.Recycle once it has been written or dropped. After an error, msg
// still belongs to the caller.
func (t *Transport) SendAndRecycle(to string, queue Queue, msg []byte) error {
	return t.sendOrRefuse(to, queue, msg, func(_ byte, body []byte) { memory.Recycle(body) })
}

func (t *Transport) sendOrRefuse(to string, queue Queue, msg []byte, release func(byte, []byte)) error {
	err := t.send(to, queue, msg, release)
	if err != nil {
		t.stats.refusedSends.Add(1)
		return notSent("node "+to, err)
	}
	return nil
}

func (t *Transport) send(to string, queue Queue, msg []byte, release func(byte, []byte)) error {
	if !t.cfg.Accept {
		return errors.New("only nodes that accept connections send one-way messages")
	}
	if queue >= queueCount {
		return fmt.Errorf("queue %d, want less than %d", queue, queueCount)
	}
	if len(msg) > t.cfg.MaxMessageBytes {
		return fmt.Errorf("message of %d bytes, want at most %d", len(msg), t.cfg.MaxMessageBytes)
	}
	l, err := t.linkTo(queue.purpose(), to)
	if err != nil {
		return err
	}
	conn := l.peek()
	if conn == nil {
		return errors.New("not connected yet")
	}
	m := &outMessage{header: header{kind: frameOneWay, total: uint32(len(msg))}, body: msg, release: release}
	return conn.oneWay.tryPush(m)
}
