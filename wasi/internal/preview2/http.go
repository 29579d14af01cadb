package preview2

import (
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
)

// httpFunctions implements wasi:http. response.go has the server side, request.go the client side.
var httpFunctions = table{
	"wasi:http/types": {
		"http-error-code": httpErrorCode,

		"[constructor]fields":      func(s *System) *fields { return &fields{s: s, h: make(http.Header)} },
		"[static]fields.from-list": (*System).fieldsOf,
		"[method]fields.get":       (*fields).get,
		"[method]fields.has":       (*fields).has,
		"[method]fields.set":       (*fields).set,
		"[method]fields.delete":    (*fields).remove,
		"[method]fields.append":    (*fields).add,
		"[method]fields.entries":   (*fields).entries,
		"[method]fields.clone":     (*fields).clone,

		"[method]incoming-request.method":          func(r *incomingRequest) variantText { return methodOf(r.Method) },
		"[method]incoming-request.path-with-query": func(r *incomingRequest) *string { return optional(RequestURI(r.URL)) },
		"[method]incoming-request.scheme":          (*incomingRequest).scheme,
		"[method]incoming-request.authority":       func(r *incomingRequest) *string { return optional(r.Host) },
		"[method]incoming-request.headers":         func(r *incomingRequest) (*fields, error) { return r.headers.fixed() },
		"[method]incoming-request.consume":         func(r *incomingRequest) (*incomingBody, error) { return r.body.consume() },

		"[method]incoming-response.status":  func(r *incomingResponse) uint16 { return uint16(r.StatusCode) },
		"[method]incoming-response.headers": func(r *incomingResponse) (*fields, error) { return r.headers.fixed() },
		"[method]incoming-response.consume": func(r *incomingResponse) (*incomingBody, error) { return r.body.consume() },

		"[method]incoming-body.stream":      (*incomingBody).stream,
		"[static]incoming-body.finish":      func(b *incomingBody) *futureTrailers { return &futureTrailers{b: b} },
		"[method]future-trailers.subscribe": func(f *futureTrailers) *pollable { return &pollable{ready: f.ready} },
		"[method]future-trailers.get":       (*futureTrailers).get,

		"[constructor]outgoing-response":            newResponse,
		"[method]outgoing-response.status-code":     func(r *outgoingResponse) uint16 { return r.status },
		"[method]outgoing-response.set-status-code": (*outgoingResponse).setStatus,
		"[method]outgoing-response.headers":         func(r *outgoingResponse) (*fields, error) { return r.headers.fixed() },
		"[method]outgoing-response.body":            func(r *outgoingResponse) (*outgoingBody, error) { return r.body.take() },
		"[method]outgoing-body.write":               (*outgoingBody).stream,
		"[static]outgoing-body.finish":              (*outgoingBody).finish,

		"[method]response-outparam.send-informational": func(*exchange, uint16, *fields) error { return errInformational },
		"[static]response-outparam.set":                (*exchange).set,

		"[constructor]outgoing-request":                newRequest,
		"[method]outgoing-request.body":                func(r *outgoingRequest) (*outgoingBody, error) { return r.body.take() },
		"[method]outgoing-request.method":              func(r *outgoingRequest) variantText { return r.method },
		"[method]outgoing-request.set-method":          (*outgoingRequest).setMethod,
		"[method]outgoing-request.path-with-query":     func(r *outgoingRequest) *string { return r.path },
		"[method]outgoing-request.set-path-with-query": (*outgoingRequest).setPath,
		"[method]outgoing-request.scheme":              func(r *outgoingRequest) *variantText { return r.scheme },
		"[method]outgoing-request.set-scheme":          (*outgoingRequest).setScheme,
		"[method]outgoing-request.authority":           func(r *outgoingRequest) *string { return r.authority },
		"[method]outgoing-request.set-authority":       (*outgoingRequest).setAuthority,
		"[method]outgoing-request.headers":             func(r *outgoingRequest) (*fields, error) { return r.headers.fixed() },
		"[constructor]request-options":                 func() *requestOptions { return new(requestOptions) },
		"[method]request-options.connect-timeout":      func(o *requestOptions) *uint64 { return o.connect },
		"[method]request-options.set-connect-timeout": func(o *requestOptions, d *uint64) error {
			o.connect = d
			return nil
		},
		"[method]request-options.first-byte-timeout": func(o *requestOptions) *uint64 { return o.firstByte },
		"[method]request-options.set-first-byte-timeout": func(o *requestOptions, d *uint64) error {
			o.firstByte = d
			return nil
		},
		"[method]request-options.between-bytes-timeout": func(o *requestOptions) *uint64 { return o.betweenBytes },
		"[method]request-options.set-between-bytes-timeout": func(o *requestOptions, d *uint64) error {
			o.betweenBytes = d
			return nil
		},
		"[method]future-incoming-response.subscribe": func(f *futureResponse) *pollable { return &pollable{ready: f.ready} },
		"[method]future-incoming-response.get":       (*futureResponse).get,
	},
	"wasi:http/outgoing-handler": {"handle": (*System).send},
}

// variantText is a variant whose only payload is a string: a method, or a scheme.
type variantText struct {
	Case  uint8
	Value string
}

// methods has the methods in the order of the variant. The next case is for any other method.
var methods = []string{"GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"}

func methodOf(name string) variantText {
	if i := slices.Index(methods, name); i >= 0 {
		return variantText{Case: uint8(i)}
	}
	return variantText{uint8(len(methods)), name}
}

// schemes has the schemes in the order of the variant.
var schemes = []string{"http", "https"}

// named returns the name of a case: one of names, or the text of the case after them.
func (v variantText) named(names []string) string {
	if int(v.Case) < len(names) {
		return names[v.Case]
	}
	return v.Value
}

func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// The error-codes in use, by case.
const (
	codeDNS               = 1
	codeConnectionRefused = 6
	codeConnectionTimeout = 8
	codeConnectionLimit   = 11
	codeRequestDenied     = 15
	codeMethodInvalid     = 18
	codeURIInvalid        = 19
	codeHTTPProtocol      = 35
	codeInternal          = 38
)

// errHTTP is an error-code without a payload.
type errHTTP struct {
	code uint8
	text string
}

func (e errHTTP) Error() string { return e.text }

var errInformational = errHTTP{codeHTTPProtocol, "informational responses are not supported"}

// dnsError is the payload of codeDNS.
type dnsError struct {
	RCode    *string
	InfoCode *uint16
}

// httpFailure returns the error-code for an error.
func httpFailure(err error) any {
	if known, ok := errors.AsType[errHTTP](err); ok {
		return variant{Case: known.code}
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return variant{Case: codeDNS, Value: dnsError{RCode: &dns.Err}}
	}
	text := err.Error()
	switch network, _ := errors.AsType[net.Error](err); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return variant{Case: codeHTTPProtocol}
	case strings.Contains(text, "connection refused"):
		return variant{Case: codeConnectionRefused}
	case network != nil && network.Timeout():
		return variant{Case: codeConnectionTimeout}
	}
	return variant{Case: codeInternal, Value: &text}
}

// httpErrorCode returns the error-code of a stream's error if it is an HTTP error.
func httpErrorCode(e *ioError) *variant {
	known, ok := errors.AsType[errHTTP](e.error)
	if !ok {
		return nil
	}
	return &variant{Case: known.code}
}

var errTwice = errors.New("it has already been taken")

// takeOnce records that a guest has taken a body, or its stream, which it may do only once.
func takeOnce(taken *bool) error {
	if *taken {
		return errTwice
	}
	*taken = true
	return nil
}

// incomingBody is the body of an incoming message.
type incomingBody struct {
	in       *input
	trailers func() http.Header // valid after the end
	taken    bool
	streamed bool
	close    func() // nil: there is nothing to close
}

// Drop ends the transfer of a body that the guest does not need.
func (b *incomingBody) Drop() {
	if b.close != nil {
		b.close()
	}
}

func (b *incomingBody) consume() (*incomingBody, error) { return b, takeOnce(&b.taken) }

func (b *incomingBody) stream() (*input, error) { return b.in, takeOnce(&b.streamed) }

// futureTrailers are the trailers of a body, which are known at its end. Any unread rest of the body is skipped.
type futureTrailers struct {
	b     *incomingBody
	err   error // with which the body ended; io.EOF if it is complete
	taken bool
}

// Drop also ends the transfer, because the body now belongs to its trailers.
func (f *futureTrailers) Drop() { f.b.Drop() }

// ready reports whether the body has ended. It skips the part that has arrived.
func (f *futureTrailers) ready() bool {
	for f.err == nil && f.b.in.ready() {
		_, f.err = f.b.in.read(pieceBytes)
	}
	return f.err != nil
}

// get returns an option<result<result<option<trailers>, error-code>>>.
func (f *futureTrailers) get() *variant {
	switch {
	case !f.ready():
		return nil
	case f.taken:
		return &variant{Case: 1}
	}
	f.taken = true
	if !isEnd(f.err) {
		return &variant{Value: variant{Case: 1, Value: httpFailure(f.err)}}
	}
	var trailers *fields
	if h := f.b.trailers(); len(h) > 0 {
		trailers = f.b.in.s.received(h)
	}
	return &variant{Value: variant{Value: trailers}}
}
