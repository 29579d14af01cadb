package server

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/gateway/console"
	"github.com/manykv/manykv/internal/wait"
)

const (
	// nextRequestTime is how long after a response a busy client sends its next request on the same connection.
	nextRequestTime = 200 * time.Millisecond
	// drainPoll is how often a stopping node checks whether its requests have ended.
	drainPoll = 5 * time.Millisecond
)

var errStopping = errors.New("the node is stopping")

// drainer lets the requests of a handler finish when the node stops. http.Server.Shutdown is not enough: it closes a
// connection between two requests, and a client that has just sent the next one cannot tell whether it was applied.
// It would also wait for watches, which never end.
type drainer struct {
	handler  http.Handler
	stopping atomic.Bool
	running  atomic.Int64              // requests, except watches
	ended    atomic.Pointer[time.Time] // when the last of them ended; nil: none has
}

func (d *drainer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.running.Add(1) // before the check below, so that drain cannot miss the request
	switch {
	case d.stopping.Load():
		d.running.Add(-1)
		w.Header().Set("Connection", "close")
		console.Unavailable(w, r, errStopping)
		return
	case isWatch(r):
		d.running.Add(-1)
	default:
		defer func() {
			d.ended.Store(new(time.Now()))
			d.running.Add(-1)
		}()
	}
	d.handler.ServeHTTP(w, r)
}

// closingAfter ends each connection with its next response once a flag is set. Clients with persistent connections
// then move to other nodes while this one still serves, and are not refused when it drains.
func closingAfter(flag *atomic.Bool, handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if flag.Load() {
			w.Header().Set("Connection", "close")
		}
		handler.ServeHTTP(w, r)
	})
}

// isWatch reports whether a request is for /v1/buckets/BUCKET/events.
func isWatch(r *http.Request) bool {
	rest, ok := strings.CutPrefix(r.URL.EscapedPath(), apiPath+"buckets/")
	_, last, _ := strings.Cut(rest, "/")
	return ok && last == "events"
}

// drain refuses new requests. It waits until the others have ended and their clients have had time to be refused, or
// until ctx ends.
func (d *drainer) drain(ctx context.Context) {
	d.stopping.Store(true)
	for d.running.Load() > 0 {
		if !wait.For(ctx, drainPoll) {
			return
		}
	}
	if ended := d.ended.Load(); ended != nil {
		wait.For(ctx, nextRequestTime-time.Since(*ended))
	}
}
