package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/host/openfiles"
	"github.com/manykv/manykv/internal/intake"
)

const (
	// httpClients is the maximum number of clients of a port. It bounds their memory.
	httpClients = 10_000
	// refusalsEvery is how often refused clients are logged.
	refusalsEvery = time.Minute
)

var errTooManyClients = fmt.Errorf("the port has %d connections, which is the maximum", httpClients)

// probePaths are served even if there is no room for clients: an unanswered probe restarts a node.
var probePaths = []string{"/healthz", "/readyz", "/metrics"}

// httpConns limits the connections of an HTTP server. Only its request tells a probe from a client,
// so a surplus connection may send one. There is always room for that, because a new surplus
// connection evicts an old one.
type httpConns struct {
	logger   *slog.Logger
	refusals rate.Sometimes

	mu       sync.Mutex // guards the fields below
	admitted map[net.Conn]struct{}
	surplus  []surplusConn // oldest first
}

type surplusConn struct {
	conn   net.Conn
	active bool // its request has arrived
}

// refusalKey is the context key of the error for which a connection is surplus.
type refusalKey struct{}

// LimitConnections makes a server answer with status 503 when the process or the port has no room
// for another client. Metrics and health probes are still served.
func LimitConnections(server *http.Server, logger *slog.Logger) {
	h := &httpConns{logger: logger, admitted: make(map[net.Conn]struct{})}
	h.refusals.Interval = refusalsEvery
	server.ConnContext = h.accept
	server.ConnState = h.track
	handler := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refusal, surplus := r.Context().Value(refusalKey{}).(error); surplus {
			w.Header().Set("Connection", "close")
			if !slices.Contains(probePaths, r.URL.Path) {
				httpapi.Unavailable(w, r, refusal)
				return
			}
		}
		handler.ServeHTTP(w, r)
	})
}

// accept registers a connection. The server accepts no other one until it returns.
func (h *httpConns) accept(ctx context.Context, conn net.Conn) context.Context {
	h.mu.Lock()
	defer h.mu.Unlock()
	var refusal error
	switch {
	case !openfiles.Admits(conn):
		refusal = openfiles.ErrReserved
	case len(h.admitted) >= httpClients:
		refusal = errTooManyClients
	default:
		h.admitted[conn] = struct{}{}
		return intake.WithConn(ctx, openfiles.Socket(conn))
	}
	h.refusals.Do(func() { h.logger.Warn("refusing HTTP clients", "because", refusal) })
	if len(h.surplus) >= openfiles.Current().Probes {
		i := max(0, slices.IndexFunc(h.surplus, func(c surplusConn) bool { return !c.active }))
		_ = openfiles.Socket(h.surplus[i].conn).Close() // its goroutine notices
		h.surplus = slices.Delete(h.surplus, i, i+1)
	}
	h.surplus = append(h.surplus, surplusConn{conn: conn})
	return context.WithValue(ctx, refusalKey{}, refusal)
}

// track follows the state of a connection.
func (h *httpConns) track(conn net.Conn, state http.ConnState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ended := state == http.StateClosed || state == http.StateHijacked
	switch i := slices.IndexFunc(h.surplus, func(c surplusConn) bool { return c.conn == conn }); {
	case i >= 0 && ended:
		h.surplus = slices.Delete(h.surplus, i, i+1)
	case i >= 0:
		h.surplus[i].active = state == http.StateActive
	case ended:
		delete(h.admitted, conn)
	}
}
