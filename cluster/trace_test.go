package cluster

import (
	"slices"
	"testing"

	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

// tree returns the names of spans, each as "parent/child".
func tree(spans tracetest.SpanStubs) (paths []string) {
	name := make(map[string]string)
	for _, s := range spans {
		name[s.SpanContext.SpanID().String()] = s.Name
	}
	for _, s := range spans {
		paths = append(paths, name[s.Parent.SpanID().String()]+"/"+s.Name)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// TestSpansFromClientToApply follows a write and a read that are sent to the leaders and through a
// node. Each has one trace, with every span below the one that caused it.
func TestSpansFromClientToApply(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		made := tracetest.NewInMemoryExporter()
		provider := trace.NewTracerProvider(trace.WithSyncer(made))
		tracer := provider.Tracer("test")
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Tracer = tracer })
		c.startAll()
		routed := c.ClientConfig()
		routed.Tracer = tracer
		through := c.ClientConfig(1)
		through.Tracer, through.Through = tracer, true
		b := bucket(t, c.Client(routed), "b")
		pairs := somePairs(100, "first")
		testkit.Must(t, b.SetMany(t.Context(), pairs)) // it waits for leaders
		by, err := c.Client(through).Bucket(t.Context(), "b")
		testkit.Must(t, err)
		expect(t, "through", by, pairs)

		for _, call := range []struct {
			name string
			do   func()
			want []string
		}{
			{"a write to the leaders", func() { testkit.Must(t, b.SetMany(t.Context(), pairs)) },
				[]string{"/set-many", "request/serve set-many", "serve set-many/commit", "serve set-many/propose", "set-many/request"}},
			{"a read from the leaders", func() { expect(t, "routed", b, pairs) },
				[]string{"/get-many", "get-many/request", "request/serve get-many", "serve get-many/apply", "serve get-many/confirm", "serve get-many/read"}},
			{"a write through a node", func() { testkit.Must(t, by.SetMany(t.Context(), pairs)) },
				[]string{"/set-many", "request/serve set-many", "serve set-many/commit", "serve set-many/propose", "set-many/request", "set-many/set-many"}},
		} {
			made.Reset()
			call.do()
			spans := made.GetSpans()
			if got := tree(spans); !slices.Equal(got, call.want) {
				t.Errorf("%s: got %q, want %q", call.name, got, call.want)
			}
			for _, s := range spans {
				if s.SpanContext.TraceID() != spans[0].SpanContext.TraceID() {
					t.Errorf("%s: span %s is of another trace", call.name, s.Name)
				}
				if s.EndTime.Before(s.StartTime) {
					t.Errorf("%s: span %s ends before it begins", call.name, s.Name)
				}
			}
		}
	})
}
