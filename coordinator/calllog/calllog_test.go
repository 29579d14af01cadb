package calllog

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestALineNamesTheCallerButNoKey(t *testing.T) {
	var out strings.Builder
	ctx := trace.ContextWithSpanContext(t.Context(), trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{15: 1}}))
	err := &kv.BatchError{Op: "set", Key: "secret", Outcomes: []kv.Outcome{kv.OutcomeNotApplied}, Err: kv.ErrBusy}
	New(slog.New(slog.NewTextHandler(&out, nil)), "http", time.Second).Write(ctx, Call{
		Operation: "set", Bucket: "b", User: "ann\nx=1", Address: "10.0.0.1:5", Shards: []sharding.Shard{3, 1, 3}, Took: time.Millisecond, Err: err,
	})
	want := `msg="refused call" interface=http operation=set bucket=b user="ann\nx=1" address=10.0.0.1:5 shards=1,3 ` +
		"trace=00000000000000000000000000000001 took=1ms error=busy\n"
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got %s, want %s", &out, want)
	}
}

func TestRefusalsHideNoSlowCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(slog.New(slog.DiscardHandler), "redis", time.Second)
		wanted := func(took time.Duration, err error) (n int) {
			for range 3 * linesAtOnce {
				if l.Wants(t.Context(), took, IsRefusal(err)) {
					n++
				}
			}
			return n
		}
		got := fmt.Sprint(wanted(time.Second-1, nil), wanted(0, kv.ErrConflict), wanted(0, kv.ErrBusy), wanted(time.Second, nil))
		time.Sleep(time.Second)
		if got, want := got+fmt.Sprint(" ", wanted(0, kv.ErrNoSpace)), "0 0 20 20 5"; got != want {
			t.Errorf("got %s lines, want %s", got, want)
		}
	})
}

func TestACancelledCallWasNotRefused(t *testing.T) {
	l := New(slog.New(slog.DiscardHandler), "http", time.Second)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if l.Wants(cancelled, 0, true) {
		t.Error("a cancelled call is logged as refused")
	}
	if !l.Wants(cancelled, time.Second, true) || !l.Wants(expired, 0, true) {
		t.Error("a slow call, or one whose time has run out, is not logged")
	}
}
