package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"strconv"

	"github.com/manykv/manykv/wasi"
)

// net/http reads a connection's next request only when ServeHTTP has returned. A guest may continue after its response,
// so it runs in a goroutine of its own, which holds the slot.

// runningGuest is a guest that has been started for a request.
type runningGuest struct {
	out      *guestWriter
	detached <-chan struct{} // closed when ServeHTTP may return without the guest; nil: never
	ended    chan struct{}   // closed when the guest has ended, and sent and err are set
	sent     wasi.Progress
	err      error
}

// runFunc runs a guest to its end.
type runFunc func(ctx context.Context, w *guestWriter) (wasi.Progress, error)

// start runs a guest until it ends or its time is up, even if the client disconnects. It takes over the caller's slot.
func (h *Handler) start(w http.ResponseWriter, r *http.Request, run runFunc) *runningGuest {
	g := &runningGuest{out: newGuestWriter(w, r), ended: make(chan struct{})}
	if h.cfg.Background {
		g.detached = g.out.finished
	}
	method, path := r.Method, r.URL.Path
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(r.Context()), h.cfg.Timeout, h.late)
	stop := context.AfterFunc(h.life, cancel)
	go func() {
		defer close(g.ended)
		defer func() { <-h.slots }()
		defer cancel()
		defer stop()
		g.call(ctx, run)
		if g.err == nil {
			return
		}
		if errors.Is(context.Cause(ctx), h.late) {
			h.limits.reached(fmt.Sprintf("%v for a request", h.cfg.Timeout), "Timeout")
		}
		h.cfg.Logger.Warn("guest failed", "method", method, "path", path, "error", g.err)
	}()
	return g
}

// call calls run. A panic fails only this request, as it would in net/http's goroutine.
func (g *runningGuest) call(ctx context.Context, run runFunc) {
	defer func() {
		if p := recover(); p != nil {
			g.sent = wasi.ResponseBegun
			g.err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	g.sent, g.err = run(ctx, g.out)
}

// awaitResponse waits until the guest no longer uses w, and tells the client if the guest has failed. It reports
// whether the guest is still running.
func (g *runningGuest) awaitResponse(w http.ResponseWriter) (running bool) {
	select {
	case <-g.detached:
		return true
	case <-g.ended:
	}
	if g.err == nil || g.out.isFinished() {
		return false
	}
	if g.sent != wasi.ResponseNone {
		panic(http.ErrAbortHandler) // makes net/http close the connection
	}
	status := http.StatusBadGateway
	if errors.Is(g.err, context.DeadlineExceeded) {
		status = http.StatusGatewayTimeout
	} else if own, ok := errors.AsType[*wasi.StatusError](g.err); ok {
		status = own.Status
	}
	http.Error(w, http.StatusText(status), status)
	return false
}

// guestWriter is a guest's ResponseWriter. Once the response is finished, it no longer touches the client's. The guest
// makes one call at a time.
type guestWriter struct {
	w        http.ResponseWriter
	finished chan struct{} // closed when the response is complete
	head     bool          // the request's method is HEAD
	http1    bool
	// left is the number of bytes that the client still expects; negative if only the end of the body tells it.
	left int64
}

func newGuestWriter(w http.ResponseWriter, r *http.Request) *guestWriter {
	return &guestWriter{w: w, finished: make(chan struct{}), head: r.Method == http.MethodHead, http1: r.ProtoMajor == 1, left: -1}
}

// FinishResponse hands the response back to net/http.
func (g *guestWriter) FinishResponse() {
	if !g.isFinished() {
		close(g.finished)
	}
}

func (g *guestWriter) isFinished() bool {
	select {
	case <-g.finished:
		return true
	default:
		return false
	}
}

// Header returns the response's header.
func (g *guestWriter) Header() http.Header {
	if g.isFinished() {
		return make(http.Header)
	}
	return g.w.Header()
}

// WriteHeader sends the header. It is called once, before any other method that writes.
func (g *guestWriter) WriteHeader(status int) {
	g.left = contentLength(g.w.Header())
	if g.head || status == http.StatusNoContent || status == http.StatusNotModified {
		g.left = 0
	}
	g.w.WriteHeader(status)
}

// Write sends a part of the body.
func (g *guestWriter) Write(b []byte) (int, error) {
	if g.isFinished() {
		return 0, http.ErrBodyNotAllowed
	}
	n, err := g.w.Write(b)
	if g.left > 0 {
		g.left = max(0, g.left-int64(n))
	}
	return n, err
}

// FlushError sends everything written so far. If that is all the client expects, the response is finished, whether or
// not the guest says so: the client may now send its next request.
func (g *guestWriter) FlushError() error {
	if g.isFinished() {
		return nil
	}
	err := http.NewResponseController(g.w).Flush()
	if err == nil && g.left == 0 && g.http1 { // in HTTP/2, trailers may follow, and other requests don't wait
		g.FinishResponse()
	}
	return err
}

// contentLength returns the length that a header declares, or -1.
func contentLength(h http.Header) int64 {
	n, err := strconv.ParseUint(h.Get("Content-Length"), 10, 63)
	if err != nil {
		return -1
	}
	return int64(n)
}
