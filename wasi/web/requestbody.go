package web

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// requestBody is the body of a request to a component. It comes from the connection, or from memory if the guest has
// finished its response first.
type requestBody struct {
	tooLarge func()      // called if the body exceeds its limit
	ended    atomic.Bool // nothing more will be read from the connection

	mu    sync.Mutex // held while r is read
	r     io.Reader
	begun bool // set by the first Read
}

// Read reads the next bytes.
func (b *requestBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.begun = true
	n, err := b.r.Read(p)
	if err != nil {
		b.ended.Store(true)
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		b.tooLarge()
	}
	return n, err
}

// buffer reads the rest of the body into memory.
func (b *requestBody) buffer() {
	b.mu.Lock()
	defer b.mu.Unlock()
	rest, _ := io.ReadAll(b.r) // http.MaxBytesReader repeats its error for the guest
	b.r = io.MultiReader(bytes.NewReader(rest), b.r)
}

// errNotContinued is the error for a guest that reads a body too late.
var errNotContinued = errors.New("the client has not sent its body, because the response came instead of 100 Continue")

// declineIfUnread gives up a body that the guest has not asked for, and reports whether it has done so.
func (b *requestBody) declineIfUnread() bool {
	if !b.mu.TryLock() { // the guest is reading
		return false
	}
	defer b.mu.Unlock()
	if !b.begun {
		r, w := io.Pipe()
		w.CloseWithError(errNotContinued)
		b.r = r
	}
	return !b.begun
}

// limited returns a copy of a request with a limited body. The original keeps its own body, because net/http checks it
// to decide whether to reuse the connection. The limit must not have access to the response, which it would change
// while the guest writes to it.
func (h *Handler) limited(r *http.Request) (*http.Request, *requestBody) {
	if r.Trailer == nil {
		r.Trailer = make(http.Header) // shared, so that the copy gets the trailers, too
	}
	body := &requestBody{r: http.MaxBytesReader(nil, r.Body, h.cfg.BodyBytes), tooLarge: h.bodyTooLarge}
	body.ended.Store(r.Body == http.NoBody)
	r = r.WithContext(r.Context())
	r.Body = io.NopCloser(body)
	return r, body
}

// keepBody lets a guest read its request after it has responded. It returns when the guest no longer needs the
// connection: when the body is in memory or, if there is no room for it, when the guest has ended.
func (h *Handler) keepBody(g *runningGuest, body *requestBody, length int64) {
	if length < 0 {
		length = h.cfg.BodyBytes
	}
	if h.bodies.Add(length) > h.cfg.AllBodyBytes {
		h.bodies.Add(-length)
		h.bodiesFull()
		<-g.ended
		return
	}
	buffered := make(chan struct{})
	go func() {
		defer h.bodies.Add(-length)
		body.buffer() // closeBody ends it
		close(buffered)
		<-g.ended
	}()
	select {
	case <-buffered:
	case <-g.ended:
	}
}

// unreadTime is how long the rest of a body may take that the guest did not read.
const unreadTime = 100 * time.Millisecond

// closeBody closes a request's body, which net/http requires of full-duplex handlers. A read for the guest may still
// be in progress, and ends at the deadline.
func closeBody(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(unreadTime))
	if r.Body.Close() != nil || r.Context().Err() != nil { // a read that timed out has cancelled the connection's context
		closeAfter(w)
	}
	_ = control.SetReadDeadline(time.Time{})
}

// closeAfter closes the connection after the response. Otherwise, a late part of the body would be mistaken for the
// next request. After the head has been sent, net/http lets a handler do so only for a body above its limit.
func closeAfter(w http.ResponseWriter) {
	for {
		outer, ok := w.(interface{ Unwrap() http.ResponseWriter })
		if !ok {
			break
		}
		w = outer.Unwrap()
	}
	tooLarge := http.MaxBytesReader(w, io.NopCloser(strings.NewReader("x")), 0)
	_, _ = tooLarge.Read(make([]byte, 1))
}
