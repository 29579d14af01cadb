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
	stdout *console
	stderr *console
	log    *messages
}

// console is a standard stream of an instance that has no request yet.
type console struct{ io.Writer }

// prepare creates an instance.
func (h *Handler) prepare(ctx context.Context) (*preparedInstance, error) {
	next := &preparedInstance{stdout: &console{io.Discard}, stderr: &console{io.Discard}, log: &messages{logger: h.cfg.Logger}}
	p := h.process(next.log)
	p.Stdout, p.Stderr = next.stdout, next.stderr
	var err error
	next.in, err = h.cfg.Guest.Instantiate(ctx, p)
	return next, err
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

// serveComponent passes a request to a component.
func (h *Handler) serveComponent(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength > h.cfg.BodyBytes {
		h.bodyTooLarge()
		http.Error(w, fmt.Sprintf("the body has %d bytes, at most %d are allowed", r.ContentLength, h.cfg.BodyBytes), http.StatusRequestEntityTooLarge)
		return
	}
	if !h.admit(w, r) {
		return
	}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // the guest may respond before it has read the body
	// Once there is no body to read, net/http reads to detect a disconnect. A deadline that ends this read cancels all
	// later requests on the connection. At the end of a body, net/http clears the deadline itself.
	if r.ContentLength != 0 {
		_ = control.SetReadDeadline(time.Now().Add(h.cfg.Timeout))
		defer closeBody(w, r)
	}
	limited, body := h.limited(r)
	g := h.start(w, r, func(ctx context.Context, out *guestWriter) (wasi.Progress, error) { return h.answer(ctx, out, limited) })
	if !g.awaitResponse(w) || body.ended.Load() {
		return
	}
	if strings.EqualFold(r.Header.Get("Expect"), "100-continue") && body.declineIfUnread() {
		return // this body may never come
	}
	_ = control.Flush() // the client may wait for the response before it sends the rest
	h.keepBody(g, body, r.ContentLength)
}

// answer runs a component.
func (h *Handler) answer(ctx context.Context, w http.ResponseWriter, r *http.Request) (wasi.Progress, error) {
	var p *preparedInstance
	var err error
	select {
	case p = <-h.next:
		h.reserved.Store(false)
	default:
		if p, err = h.prepare(ctx); err != nil {
			return wasi.ResponseNone, err
		}
	}
	stdout, stderr := h.logLines(r.URL.Path), h.logLines(r.URL.Path) // console.log must not displace console.error
	p.stdout.Writer = stdout
	p.stderr.Writer = stderr
	p.log.path = r.URL.Path
	sent, err := p.in.Answer(ctx, w, r)
	err = errors.Join(err, p.in.Close(context.WithoutCancel(ctx)))
	stdout.end()
	stderr.end()
	h.prepareNext()
	return sent, err
}
