package preview2

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"

	"github.com/manykv/manykv/wasi/internal/wit"
)

// incomingRequest is a request for the guest to answer.
type incomingRequest struct {
	*http.Request
	headers *fields
	body    incomingBody
}

func (r *incomingRequest) scheme() *variantText {
	if r.TLS != nil {
		return &variantText{Case: 1}
	}
	return &variantText{}
}

// exchange is the response-outparam, through which the guest sends its response.
type exchange struct {
	s     *System
	w     http.ResponseWriter
	sent  *outgoingResponse // nil: none yet
	err   error             // the error sent by the guest, or why it can no longer respond
	begun bool              // whether the head has been sent
	// finished is called when the response is complete.
	finished func()
}

// outgoingResponse is a response from the guest.
type outgoingResponse struct {
	status  uint16
	headers *fields
	body    outgoingBody
}

func newResponse(h *fields) *outgoingResponse {
	return &outgoingResponse{status: http.StatusOK, headers: h, body: newBody(h.s)}
}

// Drop releases the memory of a response that was not sent.
func (r *outgoingResponse) Drop() {
	r.headers.Drop()
	r.body.discard()
}

func (r *outgoingResponse) setStatus(status uint16) error {
	if status < 200 || status > 999 {
		return errors.New("invalid status for a response")
	}
	r.status = status
	return nil
}

// set accepts the guest's response. Its head is sent with the first bytes of the body, when the guest flushes or
// finishes the body, or when it waits, for example before the first event of a stream. With an error status, the head
// is not sent while the guest waits: a guest that fails sets such a status, and its client should receive more than a
// head.
func (x *exchange) set(result variant) error {
	if x.err != nil {
		return x.err
	}
	if result.Case == 1 {
		code, _ := result.Value.(variant)
		x.err = fmt.Errorf("the guest answered with error-code %d", code.Case)
		if text, _ := code.Value.(*string); text != nil {
			x.err = fmt.Errorf("%w: %s", x.err, *text)
		}
		return nil
	}
	x.sent = result.Value.(*outgoingResponse)
	if x.sent.status < http.StatusBadRequest {
		x.s.written = x
	}
	x.sent.body.begin(x)
	return nil
}

// head sends the response's head once.
func (x *exchange) head() {
	if x.begun {
		return
	}
	x.begun = true
	h := x.w.Header()
	h["Content-Type"] = nil // keeps net/http from guessing one
	maps.Copy(h, x.sent.headers.h)
	x.sent.headers.Drop()
	x.w.WriteHeader(int(x.sent.status))
}

// Write sends a part of the body.
func (x *exchange) Write(p []byte) (int, error) {
	x.head()
	x.s.written = x
	n, err := x.w.Write(p)
	if errors.Is(err, http.ErrBodyNotAllowed) { // the answer to a HEAD, for example: pretend success
		return len(p), nil
	}
	return n, err
}

// Flush sends everything written so far.
func (x *exchange) Flush() error {
	x.head()
	x.s.written = nil
	return http.NewResponseController(x.w).Flush()
}

// end completes the response, unless it has failed.
func (x *exchange) end(trailers http.Header, err error) error {
	if err != nil {
		return err
	}
	x.head()
	if len(trailers) > 0 {
		_ = x.Flush() // otherwise a short body would get a length instead of trailers
	}
	for name, values := range trailers {
		x.w.Header()[http.TrailerPrefix+name] = values
	}
	x.finished()
	return nil
}

// Exchange gives the guest a request to answer. It returns the two parameters for wasi:http/incoming-handler's handle.
// end must be called when handle has returned: it ends the use of w, and reports whether the response was begun, with
// an error if it is incomplete. finished is called when the response is complete.
func (s *System) Exchange(w http.ResponseWriter, r *http.Request, finished func()) (request, response uint32, end func() (begun bool, err error), err error) {
	in := &incomingRequest{Request: r}
	in.headers = s.received(in.withSpinHeaders())
	in.body = incomingBody{in: s.read(r.Body), trailers: func() http.Header { return withoutSpinHeaders(r.Trailer) }}
	x := &exchange{s: s, w: w, finished: finished}
	if request, err = s.handles.Add(resource("incoming-request"), in); err != nil {
		return 0, 0, nil, err
	}
	if response, err = s.handles.Add(resource("response-outparam"), x); err != nil {
		return 0, 0, nil, err
	}
	s.exchange = x
	return request, response, x.result, nil
}

// FinishBody completes the response if the guest has neither finished nor dropped its body.
func (s *System) FinishBody() {
	if x := s.exchange; x != nil && x.sent != nil && !x.sent.body.ended {
		x.sent.body.close()
	}
}

var errEnded = errors.New("the request has ended")

// StatusError is the error of a guest that set an error status and then failed, before anything was sent. The client
// should receive that status.
type StatusError struct {
	Status int
	Err    error
}

func (e *StatusError) Error() string { return fmt.Sprintf("%v; it had set status %d", e.Err, e.Status) }

func (e *StatusError) Unwrap() error { return e.Err }

// result returns the outcome of the response. Afterwards, nothing is written to the client.
func (x *exchange) result() (begun bool, err error) {
	x.s.written = nil
	switch {
	case x.err != nil:
		return false, x.err
	case x.sent == nil:
		x.err = errEnded
		return false, errors.New("the guest did not answer the request")
	}
	err = x.sent.body.end()
	if !x.begun && x.sent.status >= http.StatusBadRequest {
		err = &StatusError{int(x.sent.status), err}
	}
	return x.begun, err
}

// resource returns a resource of wasi:http/types.
func resource(name string) *wit.Type {
	return functions()["wasi:http/types"]["[resource-drop]"+name].drops
}

// outgoingBody is a body sent by the guest.
type outgoingBody struct {
	out      output
	early    earlyBody
	taken    bool
	streamed bool
	ended    bool
	failure  error      // why it ended incomplete; nil: it did not
	to       bodyWriter // nil: not begun, or closed
	trailers fields     // counted until they are sent or discarded
}

// newBody returns the body of a new message.
func newBody(s *System) outgoingBody {
	return outgoingBody{early: earlyBody{s: s}, trailers: fields{s: s}}
}

// bodyWriter is the destination of a body.
type bodyWriter interface {
	io.Writer
	// end ends the body, or aborts it if there is an error.
	end(trailers http.Header, err error) error
}

// earlyBody buffers what is written before the head is sent.
type earlyBody struct {
	s       *System
	written []byte
}

// maxEarly limits the total size of such buffers for a guest.
const maxEarly = 1 << 20

func (e *earlyBody) Write(p []byte) (int, error) {
	if e.s.earlyBytes+len(p) > maxEarly {
		e.s.reached(fmt.Sprintf("%d bytes of bodies that an instance writes before their headers are sent", maxEarly))
		return 0, fmt.Errorf("bodies of more than %d bytes before their messages are sent", maxEarly)
	}
	e.s.earlyBytes += len(p)
	e.written = append(e.written, p...)
	return len(p), nil
}

// take returns the buffered bytes and clears the buffer.
func (e *earlyBody) take() []byte {
	b := e.written
	e.s.earlyBytes -= len(b)
	e.written = nil
	return b
}

func (b *outgoingBody) take() (*outgoingBody, error) {
	if err := takeOnce(&b.taken); err != nil {
		return nil, err
	}
	b.out.w = &b.early
	return b, nil
}

func (b *outgoingBody) stream() (*output, error) { return &b.out, takeOnce(&b.streamed) }

// complete returns the whole body if the guest has finished it before the message is sent.
func (b *outgoingBody) complete() io.Reader {
	if b.ended && b.failure == nil && len(b.trailers.h) == 0 {
		return bytes.NewReader(b.early.take())
	}
	return nil
}

// begin connects the body to its destination.
func (b *outgoingBody) begin(to bodyWriter) {
	b.to, b.out.w = to, to
	if early := b.early.take(); len(early) > 0 && b.out.err == nil {
		_, b.out.err = to.Write(early) // the next write reports an error
	}
	if b.ended || !b.taken {
		b.close()
	}
}

// discard drops a body whose message is not sent.
func (b *outgoingBody) discard() {
	if b.to == nil {
		b.early.take()
		b.trailers.Drop()
		b.out.w = nil
	}
}

// finish ends the body.
func (b *outgoingBody) finish(trailers *fields) error {
	if trailers != nil {
		b.trailers = *trailers
	}
	b.close()
	return b.failure
}

var errUnfinished = errors.New("the guest did not finish the body of its message")

// Drop ends an incomplete body.
func (b *outgoingBody) Drop() {
	b.failure = errUnfinished
	b.close()
}

// close ends the body at its destination, if that is already known.
func (b *outgoingBody) close() {
	b.ended, b.failure = true, cmp.Or(b.failure, b.out.err)
	if b.to != nil {
		b.failure = cmp.Or(b.failure, b.to.end(b.trailers.h, b.failure))
		// A stream that the guest still has must not keep the sent message in memory.
		b.to = nil
		b.out.w = nil
		b.out.err = errClosed
	}
	if b.out.w == nil { // sent or discarded
		b.trailers.Drop()
	}
}

// end returns an error unless the whole body was sent.
func (b *outgoingBody) end() error {
	if !b.ended && b.taken {
		b.Drop()
	}
	return b.failure
}
