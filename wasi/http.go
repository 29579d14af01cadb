package wasi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi/internal/preview2"
)

// AnswersHTTP reports whether Instance.Answer can be used: the guest exports
// wasi:http/incoming-handler.
func (g *Guest) AnswersHTTP() bool { return g.entry.handleHTTP != "" }

// StatusError is the error of a guest that set an error status and then failed, before any of its response was sent.
// The client should receive that status.
type StatusError = preview2.StatusError

// Progress says how much of a response has been sent.
type Progress uint8

// A response is complete when the guest has finished its body. It may fail after that.
const (
	ResponseNone Progress = iota
	ResponseBegun
	ResponseComplete
)

// Answer lets the guest answer a request. The response is streamed as the guest writes it.
// Nothing is written to w after Answer has returned. The guest also receives the headers that Spin sets, such as
// spin-client-addr from r.RemoteAddr, in place of any that the client sent.
//
// The guest ends with ctx, which should have a deadline. The request's context does not stop it: a guest learns that its
// client has disconnected when it reads or writes a body, so it can finish the changes that it has begun. A JavaScript
// guest cannot handle a failed write, so its response is discarded for 30 s before a write fails.
func (in *Instance) Answer(ctx context.Context, w http.ResponseWriter, r *http.Request) (sent Progress, err error) {
	if !in.guest.AnswersHTTP() || in.system == nil {
		return ResponseNone, fmt.Errorf("%w: the guest exports no wasi:http/incoming-handler", kv.ErrInvalid)
	}
	if err := in.initialize(ctx); err != nil {
		return ResponseNone, err
	}
	finisher, _ := w.(responseFinisher)
	discarding := &discardingWriter{ResponseWriter: w}
	if in.guest.abortsOnWriteErrors {
		w = discarding
	}
	request, response, end, err := in.system.Exchange(w, r, func() {
		if finisher != nil && discarding.err == nil {
			finisher.FinishResponse()
		}
	})
	if err != nil {
		return ResponseNone, err
	}
	err = in.callExport(ctx, in.guest.entry.handleHTTP, nil, uint64(request), uint64(response))
	if err == nil && in.guest.inGo {
		// Handlers in Go often return with their body open, as componentize-go's example does, and wasmtime accepts
		// that. It hides no failure, because a panic stops the guest. Other languages may return after an exception.
		in.system.FinishBody()
	}
	begun, incomplete := end()
	incomplete = cmp.Or(incomplete, discarding.err)
	switch {
	case begun && incomplete == nil:
		sent = ResponseComplete
	case begun:
		sent = ResponseBegun
	}
	return sent, errors.Join(err, incomplete)
}

// responseFinisher is the ResponseWriter of package web, which frees the connection as soon as the response is complete.
type responseFinisher interface{ FinishResponse() }

// maxIdleConnections is how many connections AllowHTTP keeps for reuse. They may all lead to one host: with net/http's
// default of 2 per host, most concurrent requests would open a new one.
const maxIdleConnections = 256

// AllowHTTP returns a Process.HTTP that sends requests to these hosts only: "example.com"
// with any port, or "example.com:8443".
func AllowHTTP(hosts ...string) func(host string) http.RoundTripper {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConns = maxIdleConnections
	transport.MaxIdleConnsPerHost = maxIdleConnections
	return func(host string) http.RoundTripper {
		name := (&url.URL{Host: host}).Hostname()
		for _, allowed := range hosts {
			if strings.EqualFold(allowed, host) || strings.EqualFold(allowed, name) || strings.EqualFold(allowed, "["+name+"]") {
				return transport
			}
		}
		return nil
	}
}
