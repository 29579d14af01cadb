package client_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// spanCounter counts the spans that name a bucket, and the others.
type spanCounter struct {
	noop.Tracer
	bucket string

	mu             sync.Mutex
	named, unnamed int
}

func (s *spanCounter) Start(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if config := trace.NewSpanStartConfig(options...); slices.Contains(config.Attributes(), attribute.String("manykv.bucket", s.bucket)) {
		s.named++
	} else {
		s.unnamed++
	}
	return s.Tracer.Start(ctx, name, options...)
}

type callerKey struct{}

func TestEachCallIsReportedOnce(t *testing.T) {
	bothWays(t, func(t *testing.T, through bool) {
		ctx, name := context.WithValue(t.Context(), callerKey{}, true), openReal(t, false, kv.Limits{}).b.Name()
		var got []string
		spans := &spanCounter{bucket: name}
		cfg := must(client.LoadConfig(""))
		cfg.Timeout, cfg.Through, cfg.Tracer, cfg.Limits.BatchKeys = long, through, spans, 2
		cfg.OnCall = func(given context.Context, call client.CallInfo) {
			if given.Value(callerKey{}) == nil || call.Bucket != name || call.Duration <= 0 {
				t.Errorf("got %+v with %v", call, given)
			}
			got = append(got, fmt.Sprint(call.Op, " ", call.Keys, " ", kv.CodeOf(call.Err)))
		}
		c := must(client.Open(ctx, cfg))
		defer c.Close()
		b, keys := must(c.Bucket(ctx, name)), []string{"a", "b"}
		reports := func(want ...string) {
			t.Helper()
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
			got = nil
		}
		b.Set(ctx, "a", []byte("text"))
		b.Expiring(3600).Set(ctx, "a", nil)
		b.Increment(ctx, "a", 1)
		b.CompareAndSwap(ctx, "a", 0, nil)
		b.Update(ctx, "a", func(value []byte, _ bool) ([]byte, error) { return value, nil })
		reports("set-many 1 ok", "set-many 1 invalid", "increment 1 invalid", "compare-and-swap 1 conflict", "update 1 ok")
		b.IncrementMany(ctx, []kv.Increment{{Key: "n", Delta: 1}})
		b.CompareAndSwapMany(ctx, []kv.Swap{{Key: "s"}})
		b.Change(ctx, kv.Change{Key: "s", Do: kv.ChangeDelete})
		b.Expiring(time.Hour).ChangeMany(ctx, []kv.Change{{Key: "s", Do: kv.ChangeSet}})
		reports("increment-many 1 ok", "compare-and-swap-many 1 ok", "change 1 ok", "change-many 1 ok")
		b.Get(ctx, "a")
		b.GetVersion(ctx, "a")
		b.GetManyAge(ctx, keys)
		b.GetMany(ctx, []string{"a", "b", "c"})
		reports("get-many 1 ok", "get-many 1 ok", "get-many 2 ok", "get-many 3 too-large")
		b.GetPartial(ctx, keys)
		b.Items(ctx, keys)
		b.ExistsMany(ctx, keys)
		b.ListKeys(ctx, 0)
		reports("get-partial 2 ok", "get-items 2 ok", "exists 2 ok", "list-keys 0 ok")
		b.GetBulk(ctx, []string{"a", "b", "c"})
		testkit.Must(t, b.DeleteBulk(ctx, []string{"a", "b", "c"}))
		reports("get-many 2 ok", "get-many 1 ok", "delete-many 2 ok", "delete-many 1 ok")
		if spans.named < 18 || spans.unnamed > 0 {
			t.Errorf("%d spans name their bucket, and %d don't", spans.named, spans.unnamed)
		}
	})
}
