package wire

import (
	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/internal/codec"
)

// A traced request ends with the context of its span, as in W3C Trace Context; other requests have
// none:
//
//	trace id, 16 bytes · span id, 8 bytes · flags u8
const traceBytes = 16 + 8 + 1

// AppendTrace appends the context of a span to a request, if there is one.
func AppendTrace(request []byte, s trace.SpanContext) []byte {
	if !s.IsValid() {
		return request
	}
	traceID, spanID := s.TraceID(), s.SpanID()
	request = append(request, traceID[:]...)
	request = append(request, spanID[:]...)
	return append(request, byte(s.TraceFlags()))
}

// decodeTrace reads the span context at the end of a request, if there is one.
func decodeTrace(d *codec.Decoder) trace.SpanContext {
	if d.Left() != traceBytes {
		return trace.SpanContext{} // Finish refuses any other remaining bytes
	}
	b := d.Rest()
	s := trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID(b[:16]), SpanID: trace.SpanID(b[16:24]), TraceFlags: trace.TraceFlags(b[24]), Remote: true,
	})
	if !s.IsValid() {
		d.Fail("a trace without ids")
	}
	return s
}
