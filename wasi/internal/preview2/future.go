package preview2

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

// futureResponse is a response that has not arrived yet.
type futureResponse struct {
	s        *System
	ctx      context.Context // the request's context
	cancel   context.CancelCauseFunc
	uncount  func()          // removes the request from System.requests, once
	uploaded <-chan struct{} // closed when a streamed request body has been sent; nil: there is none
	body     *input          // the response's body
	// Maximum waits for a connection, the response's head, and the next part of its body; 0: no limit.
	connect, firstByte, betweenBytes time.Duration
	late                             *time.Timer // stops the request before its head arrives

	mu       sync.Mutex
	done     bool
	response *http.Response
	err      error
	taken    bool
}

// newFuture counts a new request.
func (s *System) newFuture(o *requestOptions) *futureResponse {
	f := &futureResponse{
		s: s, uncount: sync.OnceFunc(func() { s.requests.Add(-1) }),
		connect: timeout(o.connect, defaultTimeout), firstByte: timeout(o.firstByte, defaultTimeout), betweenBytes: timeout(o.betweenBytes, 0),
	}
	f.ctx, f.cancel = context.WithCancelCause(s.life)
	f.body = s.read(timeoutReader{f})
	s.requests.Add(1)
	return f
}

// stop ends the request when nothing more is expected.
func (f *futureResponse) stop(cause error) {
	f.cancel(cause)
	f.uncount()
}

// drop ends the request, and releases what was read ahead.
func (f *futureResponse) drop() {
	f.stop(errUnwanted)
	f.body.dropPrefetched()
}

var errSlow = errHTTP{codeConnectionTimeout, "no response in time"}

// trace gives each step its own timeout. Transports other than net/http's may not call it.
func (f *futureResponse) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn: func(string) { f.late.Reset(f.connect) },
		GotConn: func(httptrace.GotConnInfo) { f.late.Reset(f.firstByte) },
	}
}

func (f *futureResponse) fetch(transport http.RoundTripper, r *http.Request) {
	f.late = time.AfterFunc(f.connect+f.firstByte, func() { f.stop(errSlow) })
	response, err := transport.RoundTrip(r)
	f.late.Stop()
	if err != nil {
		f.stop(err)
		err = context.Cause(f.ctx) // the first cause, if there are several
	} else if response.Body == http.NoBody {
		f.uncount() // the transport has released the connection, and the guest may send its next request at once
	}
	f.mu.Lock()
	f.done = true
	f.response = response
	f.err = err
	f.mu.Unlock()
	f.s.woken.Raise()
	if err == nil {
		context.AfterFunc(f.ctx, f.release)
		f.prefetch()
	}
}

// prefetch reads a short response to its end, which ends the request and frees its connection. JavaScript guests
// neither read nor drop a response if they only need its status.
func (f *futureResponse) prefetch() {
	if f.uploaded != nil { // ending the request would abort the upload
		select {
		case <-f.uploaded:
		case <-f.ctx.Done():
			return
		}
	}
	f.body.prefetch()
}

// release closes the response's body. Handles may outlive the request, whose fields are not counted, so it also removes
// what refers to them.
func (f *futureResponse) release() {
	f.mu.Lock()
	body := f.response.Body
	f.response.Body, f.response.Request = http.NoBody, nil
	f.mu.Unlock()
	_ = body.Close()
}

func (f *futureResponse) ready() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.done
}

// get returns an option<result<result<incoming-response, error-code>>>.
func (f *futureResponse) get() *variant {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case !f.done:
		return nil
	case f.taken:
		return &variant{Case: 1}
	}
	f.taken = true
	if f.err != nil {
		return &variant{Value: variant{Case: 1, Value: httpFailure(f.err)}}
	}
	r := &incomingResponse{Response: f.response, headers: f.s.received(f.response.Header)}
	r.body = incomingBody{
		in:       f.body,
		trailers: func() http.Header { return f.response.Trailer },
		close:    f.drop,
	}
	return &variant{Value: variant{Value: r}}
}

// Drop aborts a request whose response the guest does not need.
func (f *futureResponse) Drop() {
	if !f.taken {
		f.drop()
	}
}

var errUnwanted = errors.New("the guest dropped the response")

// timeoutReader reads a response's body, and aborts the request if a part does not arrive in time.
type timeoutReader struct{ f *futureResponse }

func (p timeoutReader) Read(b []byte) (int, error) {
	if p.f.betweenBytes > 0 {
		late := time.AfterFunc(p.f.betweenBytes, func() { p.f.stop(errSlow) })
		defer late.Stop()
	}
	p.f.mu.Lock()
	body := p.f.response.Body
	p.f.mu.Unlock()
	n, err := body.Read(b)
	if err != nil {
		p.f.stop(err)
		err = context.Cause(p.f.ctx) // the first cause, if there are several
	}
	return n, err
}

// incomingResponse is the response to a guest's request.
type incomingResponse struct {
	*http.Response
	headers *fields
	body    incomingBody
}

// Drop ends the transfer unless the guest has taken the body.
func (r *incomingResponse) Drop() {
	if !r.body.taken {
		r.body.Drop()
	}
}
