package server

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"sync"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	api "go.opentelemetry.io/otel/trace"
	"golang.org/x/crypto/x509roots/fallback/bundle"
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
	if u.Scheme == "https" {
		if err := trustPublicRoots(); err != nil {
			return nil, nil, err
		}
	}
	open := func(ctx context.Context) (trace.SpanExporter, error) {
		return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(u.String()))
	}
	first, err := open(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("otlp: %w", err)
	}
	to := &reopeningExporter{SpanExporter: first, open: open}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { s.Logger.Warn("spans not sent", "error", err) }))
	provider := trace.NewTracerProvider(trace.WithBatcher(to), trace.WithResource(resource.NewSchemaless(
		attribute.String("service.name", "manykv"), attribute.String("service.instance.id", s.Config.Name), attribute.String("service.version", s.Version))))
	return provider.Tracer(tracerName), provider.Shutdown, nil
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
	err = errors.Join(err, r.Shutdown(ctx))
	r.SpanExporter = next
	if next.ExportSpans(ctx, spans) == nil {
		return nil
	}
	return err
}

// trustPublicRoots lets this process verify public certificates on systems without CA
// roots, such as a container with only this program. It uses Mozilla's list as of build
// time; the system's roots, or those in SSL_CERT_FILE and SSL_CERT_DIR, take precedence.
// Parsing the list takes milliseconds, so only code that connects to other servers than
// manykv's by TLS calls it.
var trustPublicRoots = sync.OnceValue(func() error {
	roots := x509.NewCertPool()
	for root := range bundle.Roots() {
		cert, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			return fmt.Errorf("built-in CA roots: %w", err)
		}
		if root.Constraint != nil {
			roots.AddCertWithConstraint(cert, root.Constraint)
			continue
		}
		roots.AddCert(cert)
	}
	x509.SetFallbackRoots(roots)
	return nil
})
