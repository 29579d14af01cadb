package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	api "go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/host/publicca"
)

// tracerName is the scope of all spans.
const tracerName = "github.com/manykv/manykv"

// startTraces returns a tracer that sends spans to a collector; nil if none is configured.
// stop sends the remaining spans. By default, a span follows the sampling decision of the
// caller's trace, and is always sampled without one; OTEL_TRACES_SAMPLER and the other
// variables of OpenTelemetry's SDK change this.
func (s *Server) startTraces(ctx context.Context) (tracer api.Tracer, stop func(context.Context) error, err error) {
	if s.Config.OTLP == "" {
		return nil, func(context.Context) error { return nil }, nil
	}
	u, err := url.Parse(s.Config.OTLP)
	if err != nil {
		return nil, nil, fmt.Errorf("otlp: %w", err)
	}
	if u.Path == "" || u.Path == "/" {
		u = u.JoinPath("v1/traces") // specified for an endpoint of all signals
	}
	self, err := s.traceResource()
	if err != nil {
		return nil, nil, fmt.Errorf("otlp: %w", err)
	}
	if err := publicca.Trust(); err != nil {
		return nil, nil, err
	}
	open := func(ctx context.Context) (trace.SpanExporter, error) {
		return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(u.String()))
	}
	first, err := open(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("otlp: %w", err)
	}
	to := &reopeningExporter{SpanExporter: first, open: open}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { s.Logger.Warn("spans may not have reached the collector", "error", err) }))
	provider := trace.NewTracerProvider(trace.WithBatcher(to), trace.WithResource(self))
	return provider.Tracer(tracerName), provider.Shutdown, nil
}

// traceResource describes this node. OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES override that.
func (s *Server) traceResource() (_ *resource.Resource, err error) {
	name := s.Config.Name
	if name == "" {
		if name, err = cluster.NameIn(s.Config.CertFile, s.Config.KeyFile); err != nil {
			return nil, err
		}
	}
	own := resource.NewSchemaless(
		attribute.String("service.name", "manykv"), attribute.String("service.instance.id", name), attribute.String("service.version", s.Version))
	return resource.Merge(own, resource.Environment())
}

// reopeningExporter is an exporter that is replaced after a failure: an exporter reads the certificates named in OpenTelemetry's
// variables only once, and they may have been renewed. The SDK never calls it concurrently.
type reopeningExporter struct {
	trace.SpanExporter
	open func(context.Context) (trace.SpanExporter, error)
}

func (r *reopeningExporter) ExportSpans(ctx context.Context, spans []trace.ReadOnlySpan) error {
	err := r.SpanExporter.ExportSpans(ctx, spans)
	if err == nil {
		return nil
	}
	next, openErr := r.open(context.WithoutCancel(ctx))
	if openErr != nil {
		return errors.Join(err, openErr)
	}
	resend := failedHandshake(err) // otherwise the collector may have accepted some spans, and OTLP forbids sending them again
	err = errors.Join(err, r.Shutdown(ctx))
	r.SpanExporter = next
	if resend && next.ExportSpans(ctx, spans) == nil {
		return nil
	}
	return err
}

// failedHandshake reports whether either side has refused the other's certificate.
func failedHandshake(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	op, _ := errors.AsType[*net.OpError](err)
	return untrusted || op != nil && op.Op == "remote error" // how crypto/tls reports an alert
}
