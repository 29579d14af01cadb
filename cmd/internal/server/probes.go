package server

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// ServeProbes serves a node's /metrics, /healthz and /readyz for a process that is not a node, until stop is called.
// The process is healthy as long as it responds. addr must not be empty.
func ServeProbes(ctx context.Context, addr string, logger *slog.Logger, ready func(context.Context) error, metrics ...prometheus.Collector) (stop func() error, err error) {
	l, err := listen(ctx, "--http", addr)
	if err != nil {
		return nil, err
	}
	registry := processRegistry()
	registry.MustRegister(metrics...)
	logger.Info("serving metrics and health endpoints", "http", l.Addr().String())
	return serveHTTP(l, probeMux(registry, func() error { return nil }, ready), nil, logger, "metrics and health endpoints stopped"), nil
}

// processRegistry returns a registry with the metrics of Go and of the process.
func processRegistry() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

// probeMux returns the handlers of probePaths.
func probeMux(registry *prometheus.Registry, healthy func() error, ready func(context.Context) error) *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: httpScrapes}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { respond(w, healthy()) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), readyTime)
		defer cancel()
		respond(w, ready(ctx))
	})
	return mux
}
