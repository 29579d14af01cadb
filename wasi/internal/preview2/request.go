package preview2

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"
)

// outgoingRequest is a request from the guest.
type outgoingRequest struct {
	method          variantText
	scheme          *variantText
	authority, path *string
	headers         *fields
	body            outgoingBody
}

func newRequest(h *fields) *outgoingRequest { return &outgoingRequest{headers: h, body: newBody(h.s)} }

var errInvalid = errors.New("invalid")

// Drop releases the memory of a request, even if the guest keeps its body.
func (r *outgoingRequest) Drop() {
	r.method = variantText{}
	r.scheme = nil
	r.authority = nil
	r.path = nil
	r.headers.Drop()
	r.body.discard()
}

// The strings of a request count as header fields, so that a guest cannot fill the host's memory with them.

func (r *outgoingRequest) setMethod(m variantText) error {
	if !httpguts.ValidHeaderFieldName(m.named(methods)) { // method names have the same syntax
		return errInvalid
	}
	r.method = m
	return r.headers.hold(len(m.Value))
}

func (r *outgoingRequest) setScheme(s *variantText) error {
	r.scheme = s
	if s == nil {
		return nil
	}
	return r.headers.hold(len(s.Value))
}

func (r *outgoingRequest) setPath(path *string) error {
	if _, err := pathURL(path); err != nil {
		return errInvalid
	}
	r.path = path
	return r.headers.hold(len(text(path)))
}

func (r *outgoingRequest) setAuthority(authority *string) error {
	if u, err := url.Parse("//" + text(authority)); err != nil || u.Host != text(authority) {
		return errInvalid
	}
	r.authority = authority
	return r.headers.hold(len(text(authority)))
}

// text returns an optional string, or "".
func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// pathURL parses a path with a query.
func pathURL(path *string) (*url.URL, error) {
	p := text(path)
	if strings.Contains(p, "#") {
		return nil, errInvalid
	}
	if p != "*" && !strings.HasPrefix(p, "/") {
		p = "/" + p
	}
	return url.ParseRequestURI(p)
}

// url returns the request's URL. It does not concatenate the parts as text, because then a scheme or path could change
// the host from the one that the guest has permission for.
func (r *outgoingRequest) url() (*url.URL, error) {
	u, err := pathURL(r.path)
	switch {
	case text(r.authority) == "":
		return nil, errNoHost
	case err != nil:
		return nil, errHTTP{codeURIInvalid, err.Error()}
	case r.scheme == nil:
		u.Scheme = "https"
	case int(r.scheme.Case) >= len(schemes):
		return nil, errScheme
	default:
		u.Scheme = schemes[r.scheme.Case]
	}
	u.Host = *r.authority
	return u, nil
}

// requestOptions has timeouts in nanoseconds; nil: the host's default.
type requestOptions struct{ connect, firstByte, betweenBytes *uint64 }

// defaultTimeout limits the wait for a connection, and then for the response's head, if the guest sets no timeout.
const defaultTimeout = 30 * time.Second

// timeout converts a guest's timeout.
func timeout(ns *uint64, otherwise time.Duration) time.Duration {
	if ns == nil {
		return otherwise
	}
	return time.Duration(min(*ns, math.MaxInt64/2)) // the sum of two must not overflow
}

// maxRequests limits the concurrent requests of a guest, so that it does not exhaust the process's descriptors.
const maxRequests = 100

var (
	errDenied   = errHTTP{codeRequestDenied, "the guest may not send requests to this host"}
	errNoHost   = errHTTP{codeURIInvalid, "the request has no host"}
	errScheme   = errHTTP{codeHTTPProtocol, "the scheme is neither HTTP nor HTTPS"}
	errRequests = errHTTP{codeConnectionLimit, fmt.Sprintf("at most %d concurrent requests are allowed", maxRequests)}
)

// send starts a request. Its body may follow.
func (s *System) send(r *outgoingRequest, o *requestOptions) (*futureResponse, error) {
	defer r.Drop()
	to, err := r.url()
	if err != nil {
		return nil, err
	}
	var transport http.RoundTripper
	if s.cfg.HTTP != nil {
		transport = s.cfg.HTTP(to.Host)
	}
	if transport == nil {
		return nil, errDenied
	}
	if s.requests.Load() >= maxRequests {
		return nil, errRequests
	}
	if o == nil {
		o = new(requestOptions)
	}
	ctx, stop := context.WithCancelCause(s.life)
	f := &futureResponse{
		s: s, ctx: ctx, stop: stop,
		connect: timeout(o.connect, defaultTimeout), firstByte: timeout(o.firstByte, defaultTimeout), betweenBytes: timeout(o.betweenBytes, 0),
	}
	request, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, f.trace()), r.method.named(methods), "", r.body.complete())
	if err != nil {
		stop(err)
		return nil, errHTTP{codeInternal, err.Error()}
	}
	request.URL = to
	request.Host = to.Host
	request.Header = r.headers.h.Clone()
	if r.body.taken && request.Body == nil {
		r.attachBody(s, request)
	}
	s.requests.Add(1)
	context.AfterFunc(ctx, func() { s.requests.Add(-1) })
	go f.fetch(transport, request)
	return f, nil
}

// attachBody sends the body while the guest writes it.
func (r *outgoingRequest) attachBody(s *System, request *http.Request) {
	request.ContentLength = -1
	if n, err := strconv.ParseInt(request.Header.Get("Content-Length"), 10, 64); err == nil {
		request.ContentLength = n
	}
	from, to := io.Pipe()
	// The transport does not close the body if the response arrives before the end of the body.
	context.AfterFunc(request.Context(), func() { _ = to.CloseWithError(context.Cause(request.Context())) })
	body := &requestBody{s: s, pipe: to}
	early := r.body.early.take() // the pipe accepts it only after the request has started
	request.Body = &sentBody{Reader: io.MultiReader(bytes.NewReader(early), from), from: from, request: request, by: body}
	switch request.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch: // with other methods, net/http reads the body before it writes the head
		request.Trailer = make(http.Header)
	}
	r.body.begin(body)
}

// requestBody passes the guest's output to the request that is being sent.
type requestBody struct {
	s        *System
	pipe     *io.PipeWriter
	trailers http.Header // unchanged after the pipe is closed
}

// Write waits until the request has accepted the bytes, or the guest's context ends.
func (b *requestBody) Write(p []byte) (int, error) {
	ctx := b.s.cfg.Running()
	stop := context.AfterFunc(ctx, func() { _ = b.pipe.CloseWithError(context.Cause(ctx)) })
	defer stop()
	return b.pipe.Write(p)
}

// end ends the body, or aborts the request if there is an error.
func (b *requestBody) end(trailers http.Header, err error) error {
	b.trailers = trailers
	return b.pipe.CloseWithError(err)
}

// sentBody is the transport's side of a requestBody.
type sentBody struct {
	io.Reader
	from    *io.PipeReader
	request *http.Request
	by      *requestBody
}

// Read adds the trailers at the end. Until then, the transport may use the request's own.
func (b *sentBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if errors.Is(err, io.EOF) && b.request.Trailer != nil {
		maps.Copy(b.request.Trailer, b.by.trailers)
	}
	return n, err
}

// Close makes further writes of the guest fail.
func (b *sentBody) Close() error { return b.from.Close() }

// futureResponse is a response that has not arrived yet.
type futureResponse struct {
	s    *System
	ctx  context.Context         // the request's context
	stop context.CancelCauseFunc // called when nothing more is expected
	// Maximum waits for a connection, the response's head, and the next part of its body; 0: no limit.
	connect, firstByte, betweenBytes time.Duration
	late                             *time.Timer // stops the request before its head arrives

	mu       sync.Mutex
	done     bool
	response *http.Response
	err      error
	taken    bool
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
	}
	f.mu.Lock()
	f.done = true
	f.response = response
	f.err = err
	f.mu.Unlock()
	f.s.woken.Raise()
	if err == nil {
		context.AfterFunc(f.ctx, f.release)
	}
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
		in:       f.s.read(timeoutReader{f}),
		trailers: func() http.Header { return f.response.Trailer },
		close:    func() { f.stop(errUnwanted) },
	}
	return &variant{Value: variant{Value: r}}
}

// Drop aborts a request whose response the guest does not need.
func (f *futureResponse) Drop() {
	if !f.taken {
		f.stop(errUnwanted)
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
