package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/wasi"
)

// guestMetric describes a metric of `wasm serve`.
type guestMetric struct {
	name, kind string
	labels     []string
	help       string
}

var (
	guestRequests = guestMetric{"manykv_wasm_requests_total", "counter", []string{"code"},
		"Finished requests by HTTP status, including those that the host refused. The code is aborted if a response broke off."}
	guestLatency = guestMetric{"manykv_wasm_request_duration_seconds", "histogram", nil,
		"Time from a request's header to the end of its response."}
	guestInFlight = guestMetric{"manykv_wasm_requests_in_flight", "gauge", nil,
		"Requests that are being served, or are waiting for an instance."}
	guestCalls = guestMetric{"manykv_wasm_store_calls_total", "counter", []string{"function"},
		"Calls of the guest to its buckets, by function, such as batch.get-many."}
	guestKeys = guestMetric{"manykv_wasm_store_keys_total", "counter", []string{"function"},
		"Keys that those calls passed or listed."}
	guestSeconds = guestMetric{"manykv_wasm_store_seconds_total", "counter", []string{"function"},
		"Time that those calls took."}

	guestMetrics = []guestMetric{guestRequests, guestLatency, guestInFlight, guestCalls, guestKeys, guestSeconds}
)

func (m guestMetric) desc() *prometheus.Desc {
	return prometheus.NewDesc(m.name, m.help, m.labels, nil)
}

// guestMonitor serves the metrics and health of `wasm serve`.
type guestMonitor struct {
	stats   *wasi.Stats // nil without an address, so that nothing is measured
	stop    func() error
	serving atomic.Bool

	requests *prometheus.CounterVec
	latency  prometheus.Histogram
	inFlight prometheus.Gauge
}

// openGuestMonitor starts to serve at addr, unless that is empty. Once ctx ends, the process is no longer ready.
func openGuestMonitor(ctx context.Context, addr string, logger *slog.Logger) (_ *guestMonitor, err error) {
	if addr == "" {
		return &guestMonitor{stop: func() error { return nil }}, nil
	}
	m := &guestMonitor{
		stats:    new(wasi.Stats),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: guestRequests.name, Help: guestRequests.help}, guestRequests.labels),
		inFlight: prometheus.NewGauge(prometheus.GaugeOpts{Name: guestInFlight.name, Help: guestInFlight.help}),
		latency: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: guestLatency.name, Help: guestLatency.help, Buckets: prometheus.ExponentialBuckets(0.0005, 2, 17), // beyond the default time limit
		}),
	}
	ready := func(context.Context) error {
		switch {
		case ctx.Err() != nil:
			return errors.New("the server is stopping")
		case !m.serving.Load():
			return errors.New("the server is starting")
		}
		return nil
	}
	m.stop, err = server.ServeProbes(ctx, addr, logger, ready, m.requests, m.latency, m.inFlight, storeCollector{m.stats})
	return m, err
}

// serve marks the process as ready, and returns a handler that measures the guest's requests. promhttp's wrappers would
// hide the errors of Flush, which tell a guest that its client has disconnected, and would miss aborted responses.
func (m *guestMonitor) serve(guest http.Handler) http.Handler {
	if m.stats == nil {
		return guest
	}
	m.serving.Store(true)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began, code := time.Now(), "aborted" // the handler aborts a response with a panic
		m.inFlight.Inc()
		defer func() {
			m.inFlight.Dec()
			m.latency.Observe(time.Since(began).Seconds())
			m.requests.WithLabelValues(code).Inc()
		}()
		recorder := &statusRecorder{ResponseWriter: w}
		guest.ServeHTTP(recorder, r)
		code = strconv.Itoa(cmp.Or(recorder.status, http.StatusOK))
	})
}

// statusRecorder records the final status of a response.
type statusRecorder struct {
	http.ResponseWriter
	status int // 0 unless it was set
}

func (r *statusRecorder) WriteHeader(status int) {
	r.status = status // informational responses precede the final one
	r.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (r *statusRecorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// storeCollector reports a guest's calls to its buckets.
type storeCollector struct{ stats *wasi.Stats }

func (storeCollector) Describe(to chan<- *prometheus.Desc) {
	to <- guestCalls.desc()
	to <- guestKeys.desc()
	to <- guestSeconds.desc()
}

func (c storeCollector) Collect(to chan<- prometheus.Metric) {
	sums := make(map[string]wasi.Count) // a guest may call a function in several versions
	for _, n := range c.stats.Counts() {
		sum := sums[n.Function]
		sums[n.Function] = wasi.Count{Calls: sum.Calls + n.Calls, Keys: sum.Keys + n.Keys, Time: sum.Time + n.Time}
	}
	for function, sum := range sums {
		to <- prometheus.MustNewConstMetric(guestCalls.desc(), prometheus.CounterValue, float64(sum.Calls), function)
		to <- prometheus.MustNewConstMetric(guestKeys.desc(), prometheus.CounterValue, float64(sum.Keys), function)
		to <- prometheus.MustNewConstMetric(guestSeconds.desc(), prometheus.CounterValue, sum.Time.Seconds(), function)
	}
}
