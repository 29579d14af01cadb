package web

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/wasi"
	"github.com/manykv/manykv/wasi/internal/preview2"
)

// serveProgram passes a request to a CGI program.
func (h *Handler) serveProgram(w http.ResponseWriter, r *http.Request) {
	counted := &countedReader{r: http.MaxBytesReader(w, r.Body, h.cfg.BodyBytes), all: &h.bodies, maxBytes: h.cfg.AllBodyBytes}
	body, ok := h.body(w, counted)
	if !ok || !h.admit(w, r) {
		counted.giveBack()
		return
	}
	h.start(w, r, func(ctx context.Context, out *guestWriter) (wasi.Progress, error) {
		defer counted.giveBack()
		return h.run(ctx, out, r, body)
	}).awaitResponse(w)
}

// run runs a CGI program.
func (h *Handler) run(ctx context.Context, w *guestWriter, r *http.Request, body []byte) (wasi.Progress, error) {
	out := &response{w: w, finished: w.FinishResponse}
	stderr := h.logLines(r.URL.Path)
	p := h.process(&messages{logger: h.cfg.Logger, path: r.URL.Path})
	p.Env = append(environment(r, len(body)), p.Env...)
	p.Stdin = bytes.NewReader(body)
	p.Stdout = out
	p.Stderr = stderr
	err := h.cfg.Guest.Run(ctx, p)
	err = errors.Join(err, out.end())
	stderr.end()
	if err == nil && !out.begun {
		err = fmt.Errorf("the guest ended after %d bytes, before the empty line that ends a response's head", out.head.Len())
	}
	if out.begun {
		return wasi.ResponseBegun, err
	}
	return wasi.ResponseNone, err
}

// body reads a request's body. If ok is false, it has already responded with an error.
func (h *Handler) body(w http.ResponseWriter, counted *countedReader) (body []byte, ok bool) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(h.cfg.Timeout))
	body, err := io.ReadAll(counted)
	if err == nil {
		_ = control.SetReadDeadline(time.Time{}) // from now on, net/http reads to detect a disconnect
		return body, true
	}
	status := http.StatusBadRequest
	switch _, tooLarge := errors.AsType[*http.MaxBytesError](err); {
	case tooLarge:
		h.bodyTooLarge()
		status = http.StatusRequestEntityTooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		h.limits.reached(fmt.Sprintf("%v for receiving the body of a request", h.cfg.Timeout), "Timeout")
		status = http.StatusRequestTimeout
	case errors.Is(err, errFull):
		h.bodiesFull()
		status = http.StatusServiceUnavailable
		w.Header().Set("Retry-After", "1")
	}
	http.Error(w, err.Error(), status)
	return nil, false
}

var errFull = errors.New("busy: the memory for the bodies of requests is full")

// countedReader adds the bytes that it reads to a shared total, up to a limit.
type countedReader struct {
	r        io.Reader
	all      *atomic.Int64
	maxBytes int64
	own      int64 // this request's share of all
}

func (c *countedReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if n == 0 {
		return n, err
	}
	if c.all.Add(int64(n)) > c.maxBytes { // a body that does not fit must not cause others to fail
		c.all.Add(-int64(n))
		return 0, errFull
	}
	c.own += int64(n)
	return n, err
}

func (c *countedReader) giveBack() { c.all.Add(-c.own) }

// environment returns the request's variables according to RFC 3875.
func environment(r *http.Request, body int) []string {
	host, port, err := net.SplitHostPort(r.Host)
	switch {
	case err != nil && r.TLS != nil:
		host, port = r.Host, "443"
	case err != nil:
		host, port = r.Host, "80"
	case strings.Contains(host, ":"):
		host = "[" + host + "]" // an IPv6 address keeps its brackets
	}
	remote, remotePort, _ := net.SplitHostPort(r.RemoteAddr) // cannot fail: set by net/http
	env := []string{
		"GATEWAY_INTERFACE=CGI/1.1",
		"SERVER_SOFTWARE=manykv",
		"SERVER_PROTOCOL=" + r.Proto,
		"SERVER_NAME=" + host,
		"SERVER_PORT=" + port,
		"REQUEST_METHOD=" + r.Method,
		"REQUEST_URI=" + preview2.RequestURI(r.URL),
		"SCRIPT_NAME=",
		"PATH_INFO=" + r.URL.Path,
		"QUERY_STRING=" + r.URL.RawQuery,
		"REMOTE_ADDR=" + remote,
		"REMOTE_HOST=" + remote,
		"REMOTE_PORT=" + remotePort,
		"HTTP_HOST=" + r.Host,
	}
	if body > 0 || r.Header.Get("Content-Length") != "" || len(r.TransferEncoding) > 0 {
		env = append(env, "CONTENT_LENGTH="+strconv.Itoa(body)) // only if there is a body, even an empty one
	}
	if t := r.Header.Get("Content-Type"); t != "" {
		env = append(env, "CONTENT_TYPE="+t)
	}
	for name, values := range r.Header {
		if preview2.IsSpinHeader(name) {
			continue
		}
		if strings.Contains(name, "_") {
			continue // X_User would be the same variable as X-User, which a proxy may have set
		}
		variable, separator := strings.ToUpper(strings.ReplaceAll(name, "-", "_")), ", "
		switch variable {
		case "PROXY", "CONTENT_LENGTH", "CONTENT_TYPE", "HOST":
			continue
		case "COOKIE":
			separator = "; "
		}
		env = append(env, "HTTP_"+variable+"="+strings.Join(values, separator))
	}
	return env
}
