package httpapi_test

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// traced is a store that reports the trace of each set-many.
type traced struct {
	failing
	parents chan trace.SpanContext
}

func (s traced) SetManyFor(ctx context.Context, _ uint64, _ []kv.Pair, _ time.Duration) error {
	s.parents <- trace.SpanContextFromContext(ctx)
	return nil
}

func TestCallsJoinTheCallersTrace(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg, store := apiOf(t), traced{parents: make(chan trace.SpanContext, 1)}
		cfg.Store.Write = store
		s := serve(t, cfg)
		const id = "0af7651916cd43dd8448eb211c80319c"
		for header, want := range map[string]struct{ joined, sampled bool }{
			"00-" + id + "-b7ad6b7169203331-01": {true, true},
			"00-" + id + "-b7ad6b7169203331-00": {true, false},
			"00-" + id + "-invalid-01":          {false, false},
		} {
			s.expect("POST", "/v1/buckets/tagged:set-many", `{"key":"a","value":""}`, 200, "…", "traceparent: "+header)
			if parent := <-store.parents; (parent.TraceID().String() == id) != want.joined || parent.IsSampled() != want.sampled {
				t.Errorf("%s: got trace %s, sampled: %v, want %+v", header, parent.TraceID(), parent.IsSampled(), want)
			}
		}
	})
}
