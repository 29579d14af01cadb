package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/gateway/console"
)

// Limits of HTTP servers. The API has its own limits for requests with a body, and for responses.
const (
	httpHeaderTime  = 2 * time.Second
	httpHeaderBytes = 16 << 10
	httpWriteTime   = 2 * time.Minute // a profile takes 30 s by default
	httpIdleTime    = 2 * time.Minute
	httpStopTime    = time.Second // for the last responses to leave
	httpScrapes     = 2           // in parallel: they block on a hanging disk
	// readyTime bounds the confirmed read of /readyz: longer than an election, shorter
	// than a probe's time-out.
	readyTime = 3 * time.Second
)

// apiPath is the prefix of the HTTP API's paths.
const apiPath = "/v1/"

// monitor is the HTTP server for metrics and health. It starts before the node, which may
// take long to open: an unanswered liveness probe would restart it.
type monitor struct {
	addr     net.Addr
	handler  atomic.Pointer[http.ServeMux]
	hasAPI   bool                    // the setting api names the same address
	api      atomic.Pointer[drainer] // nil until the node is open
	profiles bool
	stop     func() error
}

// listenHTTP starts the server; it returns nil if none is configured.
func (s *Server) listenHTTP(ctx context.Context) (*monitor, error) {
	c := s.Config
	l, err := listen(ctx, "http", c.HTTP)
	if l == nil || err != nil {
		return nil, err
	}
	m := &monitor{profiles: c.PProf, addr: l.Addr(), hasAPI: c.sharesHTTP()}
	m.handler.Store(monitorMux(nil, func(context.Context) error { return errOpening }, c.PProf))
	s.Logger.Info("serving metrics and health endpoints", "http", l.Addr().String(), "pprof", c.PProf)
	m.stop = serveHTTP(l, m, nil, s.Logger, "metrics and health endpoints stopped")
	return m, nil
}

// serveHTTP serves HTTP, or HTTPS with a configuration, until stop is called, which aborts requests in progress
// after httpStopTime. Handlers find the address in http.Server.Addr. The limits are for requests without a body.
func serveHTTP(l net.Listener, handler http.Handler, secure *tls.Config, logger *slog.Logger, failed string) (stop func() error) {
	server := &http.Server{
		Addr: l.Addr().String(), Handler: handler, ReadHeaderTimeout: httpHeaderTime, ReadTimeout: httpHeaderTime, WriteTimeout: httpWriteTime, IdleTimeout: httpIdleTime,
		MaxHeaderBytes: httpHeaderBytes, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelWarn), TLSConfig: secure,
	}
	LimitConnections(server, logger)
	serve := func() error { return server.Serve(l) }
	if secure != nil {
		serve = func() error { return server.ServeTLS(l, "", "") }
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := serve(); !errors.Is(err, http.ErrServerClosed) {
			logger.Error(failed, "error", err)
		}
	})
	return func() error {
		defer serving.Wait()
		ctx, cancel := context.WithTimeout(context.Background(), httpStopTime)
		defer cancel()
		_ = server.Shutdown(ctx) // Close ends what is left
		return server.Close()
	}
}

func (m *monitor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.EscapedPath()
	if !m.hasAPI || !console.Serves(path) && !strings.HasPrefix(path, apiPath) {
		m.handler.Load().ServeHTTP(w, r)
		return
	}
	if api := m.api.Load(); api != nil {
		api.ServeHTTP(w, r)
		return
	}
	console.Unavailable(w, r, errOpening)
}

// show starts serving the metrics and health of an open node.
func (m *monitor) show(node *cluster.Node, ready func(context.Context) error, gateway ...prometheus.Counter) {
	if m != nil {
		m.handler.Store(monitorMux(node, ready, m.profiles, gateway...))
	}
}

// Close stops the server.
func (m *monitor) Close() error {
	if m == nil {
		return nil
	}
	return m.stop()
}

var errOpening = errors.New("the node is starting")

// monitorMux returns the handlers; node is nil until it is open.
func monitorMux(node *cluster.Node, ready func(context.Context) error, profiles bool, gateway ...prometheus.Counter) *http.ServeMux {
	registry := processRegistry()
	healthy := func() error { return nil }
	if node != nil {
		registry.MustRegister(node.Metrics()...)
		for _, counter := range gateway { // each replaces the node's metric of the same name
			registry.Unregister(counter)
			registry.MustRegister(counter)
		}
		healthy = node.Err
	}
	mux := probeMux(registry, healthy, ready)
	if profiles {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// respond responds with 200 and "ok", or with 503 and the error.
func respond(w http.ResponseWriter, err error) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	text := "ok"
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		text = err.Error()
	}
	_, _ = fmt.Fprintln(w, text) // fails only if the client has disconnected
}
