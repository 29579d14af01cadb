package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

var errCallerGone = errors.New("the caller gave up")

// callServer answers the calls of one stream.
type callServer struct {
	conn *inboundConn
	out  *outbox

	mu    sync.Mutex
	calls map[uint64]*inboundCall
}

// inboundCall is a call, from its first frame until its answer is queued.
type inboundCall struct {
	reserved int64              // bytes of the gate's budget for the request
	deadline time.Time          // zero: none
	cancel   context.CancelFunc // nil while the request is being received
	unwanted atomic.Bool        // the caller has given up
}

func (a *inboundConn) serveCalls(stream stream) error {
	s := &callServer{
		conn:  a,
		out:   newOutbox(callQueueBytes, callShareBytes, false, a.t.gate.answers, &a.t.stats),
		calls: make(map[uint64]*inboundCall),
	}
	draining, ok := a.claim(streamCall, maxCallStreams, s)
	if !ok {
		return badFrame("more than %d call streams", maxCallStreams)
	}
	if draining {
		s.out.finish() // drain has already run
	}
	welcome := streamCall.hello()
	if _, err := stream.Write(welcome[:]); err != nil {
		return err
	}
	a.t.group.Go(func() {
		if err := s.out.run(stream); err != nil {
			a.end(stallCode(err))
		}
	})
	err := s.read(stream)
	s.stop()
	return err
}

func (s *callServer) read(stream stream) error {
	in := newInbox(stream, &s.conn.t.stats, s.admit, frameRequest)
	for {
		h, req, err := in.next()
		if err != nil {
			return err
		}
		if h.kind == frameCancel {
			s.cancel(h.id)
			continue
		}
		s.dispatch(h, req)
	}
}

// admit decides about a request before any part of it is stored. A refusal is answered at once.
// Waiting for room for that answer delays only this stream, whose caller does not read.
func (s *callServer) admit(h header) (bool, error) {
	t := s.conn.t
	s.mu.Lock()
	_, twice := s.calls[h.id]
	s.mu.Unlock()
	if twice {
		return false, fmt.Errorf("request %d while the first of that id is not answered", h.id)
	}
	var refusal *RemoteError
	switch {
	case h.method == methodPing:
		_ = s.out.push(s.conn.session.Context(), answerMessage(h.id, nil, nil, 0)) // this fails only if the connection has ended
		return false, nil
	case t.cfg.Handle == nil:
		refusal = &RemoteError{Code: CodeDenied, Message: "this node serves no calls"}
	case int64(h.total) > int64(t.cfg.MaxMessageBytes):
		refusal = &RemoteError{Code: CodeDenied, Message: fmt.Sprintf(
			"request of %d bytes, want at most %d", h.total, t.cfg.MaxMessageBytes)}
	case s.conn.calls.Add(1) > s.conn.maxCalls:
		s.conn.calls.Add(-1)
		refusal = &RemoteError{Code: CodeRefused, Message: fmt.Sprintf(
			"%d calls at work on this connection, which is the most", s.conn.maxCalls)}
	case !t.gate.reserve(int64(h.total)):
		s.conn.calls.Add(-1)
		refusal = t.overBudget()
	}
	if refusal != nil {
		s.refuse(h.id, refusal)
		return false, nil
	}
	call := &inboundCall{reserved: int64(h.total)}
	if h.deadline > 0 {
		call.deadline = time.Now().Add(time.Duration(h.deadline) * time.Millisecond)
	}
	s.mu.Lock()
	s.calls[h.id] = call
	s.mu.Unlock()
	return true, nil
}

func (t *Transport) overBudget() *RemoteError {
	if t.gate.closed() {
		return &RemoteError{Code: CodeRefused, Message: "shutting down"}
	}
	if t.gate.congested() {
		return &RemoteError{Code: CodeRefused, Message: fmt.Sprintf("%d bytes of answers wait to be sent, want at most %d", t.gate.answers.Used(), t.gate.maxUnsent)}
	}
	return &RemoteError{Code: CodeRefused, Message: fmt.Sprintf(
		"%d bytes of requests at work, want at most %d", t.gate.bytes.Used(), t.cfg.InflightBytes)}
}

// dispatch starts the handler of a complete request.
func (s *callServer) dispatch(h header, req []byte) {
	t := s.conn.t
	if !t.gate.start() {
		s.forgetUnhandled(h.id)
		s.refuse(h.id, &RemoteError{Code: CodeRefused, Message: "shutting down"})
		return
	}
	s.mu.Lock()
	call := s.calls[h.id] // exists: admit added it, and until now only this goroutine can remove it
	ctx := call.begin(s.conn.session.Context())
	s.mu.Unlock()
	t.stats.served.Add(1)
	t.work(func() {
		claimed := s.handle(ctx, h, call, req)
		if t.gate.finish(); claimed { // only now: a caller that does not read must not delay Close for the others
			s.out.writeClaimed()
		}
	})
}

// begin returns the context of the call's handler. The caller holds callServer.mu.
func (c *inboundCall) begin(session context.Context) (ctx context.Context) {
	if c.deadline.IsZero() {
		ctx, c.cancel = context.WithCancel(session)
	} else {
		ctx, c.cancel = context.WithDeadline(session, c.deadline)
	}
	return ctx
}

// idleHandlers is how many goroutines may wait for another call after handling one. A new goroutine would copy
// its stack several times as it grows.
const idleHandlers = 32

// work runs a handler in an idle goroutine, or in a new one.
func (t *Transport) work(handler func()) {
	select {
	case t.handlers <- handler:
	default:
		t.group.Go(func() {
			for ; handler != nil; handler = t.nextHandler() {
				handler()
				handler = nil // releases the request
			}
		})
	}
}

// nextHandler waits for a handler to run. It returns nil if enough goroutines wait, or the transport is closed.
func (t *Transport) nextHandler() func() {
	defer t.idle.Add(-1)
	if t.idle.Add(1) > idleHandlers {
		return nil
	}
	select {
	case handler := <-t.handlers:
		return handler
	case <-t.ctx.Done():
		return nil
	}
}

// handle runs the handler of a call and queues its answer. It returns the result of outbox.claim.
func (s *callServer) handle(ctx context.Context, h header, call *inboundCall, req []byte) (claimed bool) {
	t := s.conn.t
	defer s.conn.calls.Add(-1)
	answer, err := t.cfg.Handle(ctx, s.conn.peer, h.method, req)
	call.cancel()
	// The answer is counted before the request is released, and until it is written.
	m := answerMessage(h.id, answer, err, t.cfg.MaxMessageBytes)
	if m.header.kind == frameResponse && t.cfg.Release != nil {
		m.release = func() { t.cfg.Release(h.method, answer) }
	}
	m.held = int64(len(m.body))
	t.gate.answers.Charge(m.held)
	s.forget(h.id)
	if call.unwanted.Load() {
		t.gate.answers.Give(m.held)
		return false
	}
	if m.alone = s.idle(); s.out.claim(m) {
		return true
	}
	if err := s.out.push(s.conn.session.Context(), m); err != nil {
		// The connection has ended or the caller gave up; the message has been released.
		t.cfg.Logger.Debug("answer not sent", "peer", s.conn.peer.String(), "reason", err)
	}
	return false
}

func answerMessage(id uint64, answer []byte, err error, limit int) *outMessage {
	if err == nil && len(answer) > limit {
		err = &RemoteError{Code: CodeFailed, Message: fmt.Sprintf("answer of %d bytes, want at most %d", len(answer), limit)}
	}
	if err != nil {
		return errorMessage(id, toRemote(err))
	}
	return &outMessage{header: header{kind: frameResponse, id: id, total: uint32(len(answer))}, body: answer}
}

func errorMessage(id uint64, e *RemoteError) *outMessage {
	text := []byte(e.Message)
	return &outMessage{
		header: header{kind: frameError, method: byte(e.Code), id: id, total: uint32(len(text))},
		body:   text,
	}
}

func (s *callServer) refuse(id uint64, e *RemoteError) {
	s.conn.t.stats.refusedCalls.Add(1)
	// This fails if the connection has ended, which the reader in this goroutine is about to
	// notice.
	_ = s.out.push(s.conn.session.Context(), errorMessage(id, e))
}

// idle reports whether no call is being received or handled.
func (s *callServer) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.calls) == 0
}

// forget releases the budget held by a call's request. It returns false if that has already been
// done.
func (s *callServer) forget(id uint64) bool {
	s.mu.Lock()
	call, ok := s.calls[id]
	delete(s.calls, id)
	s.mu.Unlock()
	if ok {
		s.conn.t.gate.bytes.Give(call.reserved)
	}
	return ok
}

// forgetUnhandled is forget for a call whose handler does not run.
func (s *callServer) forgetUnhandled(id uint64) {
	if s.forget(id) {
		s.conn.calls.Add(-1)
	}
}

// cancel ends a call in any state: partly received, being handled, or partly answered.
func (s *callServer) cancel(id uint64) {
	s.mu.Lock()
	call := s.calls[id]
	s.mu.Unlock()
	switch {
	case call == nil:
		s.out.dropAnswer(id)
	case call.cancel == nil:
		s.forgetUnhandled(id)
	default:
		call.unwanted.Store(true)
		call.cancel()
	}
}

// stop releases incomplete requests. Handlers end by themselves, with the connection.
func (s *callServer) stop() {
	s.mu.Lock()
	var arriving []uint64
	for id, call := range s.calls {
		if call.cancel == nil {
			arriving = append(arriving, id)
		}
	}
	s.mu.Unlock()
	for _, id := range arriving {
		s.forgetUnhandled(id)
	}
}
