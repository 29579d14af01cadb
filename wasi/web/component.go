package web

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/manykv/manykv/wasi"
)

// Creating an instance of a JavaScript component takes longer than most requests. So after a request, the handler
// creates the instance for the next one.

// preparedInstance is an instance that waits for a request.
type preparedInstance struct {
	in     *wasi.Instance
	stderr *console
	log    *messages
}

// console is the standard error of an instance that has no request yet.
type console struct{ io.Writer }

// prepare creates an instance.
func (h *Handler) prepare(ctx context.Context) (*preparedInstance, error) {
	stderr, log := &console{io.Discard}, &messages{logger: h.cfg.Logger}
	p := h.process(log)
	p.Stdout, p.Stderr = stderr, stderr
	in, err := h.cfg.Guest.Instantiate(ctx, p)
	return &preparedInstance{in, stderr, log}, err
}

// prepareNext creates the instance for the next request, unless there already is one or it is being created.
func (h *Handler) prepareNext() {
	if h.isClosed() || !h.reserved.CompareAndSwap(false, true) {
		return
	}
	h.preparing.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), h.cfg.Timeout) // a module's start function may never end
		defer cancel()
		if next, err := h.prepare(ctx); err == nil {
			h.next <- next // never blocks, because the place is reserved
		} else {
			h.reserved.Store(false) // the next request reports the error
		}
	})
}

func (h *Handler) closePrepared(ctx context.Context) error {
	h.preparing.Wait()
	select {
	case p := <-h.next:
		return p.in.Close(ctx)
	default:
		return nil
	}
}

// answer passes a request to a component.
func (h *Handler) answer(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	if r.ContentLength > h.cfg.BodyBytes {
		http.Error(w, fmt.Sprintf("the body has %d bytes, at most %d are allowed", r.ContentLength, h.cfg.BodyBytes), http.StatusRequestEntityTooLarge)
		return
	}
	var p *preparedInstance
	var err error
	select {
	case p = <-h.next:
		h.reserved.Store(false)
	default:
		if p, err = h.prepare(ctx); err != nil {
			h.finish(w, r, wasi.ResponseNone, err)
			return
		}
	}
	lines := h.logLines(r)
	p.stderr.Writer, p.log.path = lines, r.URL.Path
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(h.cfg.Timeout))
	_ = control.EnableFullDuplex() // the guest may respond before it has read the body
	defer closeBody(w, r.Body)
	r = h.limited(r)
	deadline, _ := ctx.Deadline() // serve has set a deadline
	own, cancel := context.WithDeadlineCause(context.WithoutCancel(ctx), deadline, h.late())
	defer cancel()
	sent, err := p.in.Answer(own, w, r)
	err = errors.Join(err, p.in.Close(context.WithoutCancel(ctx)))
	lines.end()
	h.prepareNext()
	h.finish(w, r, sent, err)
}

// limited returns a copy of a request with a limited body. The original keeps its own body, because net/http checks it
// to decide whether to reuse the connection. The limit must not have access to the response, which it would change
// while the guest writes to it.
func (h *Handler) limited(r *http.Request) *http.Request {
	if r.Trailer == nil {
		r.Trailer = make(http.Header) // shared, so that the copy gets the trailers, too
	}
	body := r.Body
	r = r.WithContext(r.Context())
	r.Body = http.MaxBytesReader(nil, body, h.cfg.BodyBytes)
	return r
}

// unreadTime is how long the rest of a body may take that the guest did not read.
const unreadTime = 100 * time.Millisecond

// closeBody closes a request's body, which net/http requires of full-duplex handlers. A read for the guest may still
// be in progress, and ends at the deadline.
func closeBody(w http.ResponseWriter, body io.Closer) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(unreadTime))
	if body.Close() != nil {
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
