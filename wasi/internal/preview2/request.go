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
	// These are set while the last value given for a part is invalid. Some guests ignore that error, and their request
	// must not be sent with the previous value.
	badMethod, badAuthority, badPath bool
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
	r.badMethod = !httpguts.ValidHeaderFieldName(m.named(methods)) // method names have the same syntax
	if r.badMethod {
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
	_, err := pathURL(path)
	r.badPath = err != nil
	if r.badPath {
		return errInvalid
	}
	r.path = path
	return r.headers.hold(len(text(path)))
}

func (r *outgoingRequest) setAuthority(authority *string) error {
	u, err := url.Parse("//" + text(authority))
	r.badAuthority = err != nil || u.Host != text(authority)
	if r.badAuthority {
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

// url returns the request's URL. It does not concatenate the parts as text, because then a scheme or path could change
// the host from the one that the guest has permission for.
func (r *outgoingRequest) url() (*url.URL, error) {
	u, err := pathURL(r.path)
	switch {
	case text(r.authority) == "":
		return nil, errNoHost
	case err != nil, r.badPath, r.badAuthority:
		return nil, errURI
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
	errURI      = errHTTP{codeURIInvalid, "the request's host or path is invalid"}
	errMethod   = errHTTP{codeMethodInvalid, "the request's method is invalid"}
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
	if r.badMethod {
		return nil, errMethod
	}
	transport := s.transport(to)
	if transport == nil {
		return nil, errDenied
	}
	if s.requests.Load() >= maxRequests {
		s.reached(fmt.Sprintf("%d outgoing requests of an instance at a time", maxRequests))
		return nil, errRequests
	}
	if o == nil {
		o = new(requestOptions)
	}
	f := s.newFuture(o)
	request, err := http.NewRequestWithContext(httptrace.WithClientTrace(f.ctx, f.trace()), r.method.named(methods), "", r.body.complete())
	if err != nil {
		f.stop(err)
		return nil, errHTTP{codeInternal, err.Error()}
	}
	request.URL = to
	request.Host = to.Host
	request.Header = r.headers.h.Clone()
	qualifyOpaque(request, transport)
	if r.body.taken && request.Body == nil {
		f.uploaded = r.attachBody(s, request)
	}
	go f.fetch(transport, request)
	return f, nil
}

// attachBody sends the body while the guest writes it. The channel is closed when the transport is done with the body.
func (r *outgoingRequest) attachBody(s *System, request *http.Request) <-chan struct{} {
	request.ContentLength = -1
	if n, err := strconv.ParseInt(request.Header.Get("Content-Length"), 10, 64); err == nil {
		request.ContentLength = n
	}
	from, to := io.Pipe()
	// The transport does not close the body if the response arrives before the end of the body.
	context.AfterFunc(request.Context(), func() { _ = to.CloseWithError(context.Cause(request.Context())) })
	body := &requestBody{s: s, pipe: to}
	early := r.body.early.take() // the pipe accepts it only after the request has started
	uploaded := make(chan struct{})
	request.Body = &sentBody{
		Reader: io.MultiReader(bytes.NewReader(early), from), from: from, request: request, by: body,
		closed: sync.OnceFunc(func() { close(uploaded) }),
	}
	switch request.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch: // with other methods, net/http reads the body before it writes the head
		request.Trailer = make(http.Header)
	}
	r.body.begin(body)
	return uploaded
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
	closed  func() // called by Close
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
func (b *sentBody) Close() error {
	b.closed()
	return b.from.Close()
}
