package coordinator

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// span is a span in progress. The zero value is no span.
type span struct{ s trace.Span }

// begin starts a span if there is a tracer.
func begin(ctx context.Context, tracer trace.Tracer, name string, attributes ...attribute.KeyValue) (context.Context, span) {
	if tracer == nil {
		return ctx, span{}
	}
	ctx, s := tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attributes...))
	return ctx, span{s}
}

// place returns the span's context for a request; invalid if there is no span.
func (s span) place() trace.SpanContext {
	if s.s == nil {
		return trace.SpanContext{}
	}
	return s.s.SpanContext()
}

func (s span) end(err error) {
	if s.s == nil {
		return
	}
	if err != nil {
		s.s.RecordError(err)
		s.s.SetStatus(codes.Error, err.Error())
	}
	s.s.End()
}

// ContextWithTrace returns a context for work that belongs to the trace of a request.
func ContextWithTrace(ctx context.Context, s trace.SpanContext) context.Context {
	if !s.IsValid() {
		return ctx
	}
	return trace.ContextWithRemoteSpanContext(ctx, s)
}

// begin starts the span of a whole call, as its caller sees it. Here and below, nothing is
// allocated without a tracer, not even the attributes.
func (b *batch) begin(ctx context.Context) (context.Context, span) {
	if b.c.cfg.Tracer == nil {
		return ctx, span{}
	}
	return begin(ctx, b.c.cfg.Tracer, b.op.String(), attribute.Int("manykv.keys", b.size))
}

// begin starts the span of one request.
func (x *exchange) begin(ctx context.Context, tracer trace.Tracer) (context.Context, span) {
	if tracer == nil {
		return ctx, span{}
	}
	return begin(ctx, tracer, "request", attribute.String("manykv.node", string(x.node)), attribute.IntSlice("manykv.shards", x.shards()))
}

func (x *exchange) shards() []int {
	shards := make([]int, len(x.parts))
	for i, p := range x.parts {
		shards[i] = int(p.shard)
	}
	return shards
}
