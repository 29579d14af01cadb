package client

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
)

// CallInfo describes a finished call for Config.OnCall.
type CallInfo struct {
	// Op is one of a few fixed names, so it can label a metric: get-many, get-partial, get-items, exists, list-keys,
	// set-many, delete-many, increment, increment-many, compare-and-swap, compare-and-swap-many, change, change-many,
	// update or retry. Get, Set and Delete count as batches of one key.
	Op       string
	Bucket   string
	Keys     int           // how many keys the call has named; 0 for a listing
	Duration time.Duration // includes the client's own retries
	Err      error         // kv.CodeOf(Err).String() can label a metric
}

// call is a call on keys that is in progress.
type call struct {
	info   CallInfo
	ctx    context.Context // the caller's
	cancel context.CancelFunc
	report func(context.Context, CallInfo) // may be nil
	began  time.Time
}

// begin starts a call on keys, and returns its context, which has a deadline. The caller must defer call.end.
func (c *Client) begin(ctx context.Context, op, bucket string, keys int) (context.Context, call) {
	started := call{info: CallInfo{Op: op, Bucket: bucket, Keys: keys}, ctx: ctx, report: c.cfg.OnCall}
	if started.report != nil {
		started.began = time.Now()
	}
	if c.cfg.Tracer != nil {
		ctx = context.WithValue(ctx, bucketKey{}, bucket)
	}
	ctx, started.cancel = c.deadline(ctx)
	return ctx, started
}

func (b *Bucket) begin(ctx context.Context, op string, keys int) (context.Context, call) {
	return b.c.begin(ctx, op, b.name, keys)
}

func (c *call) end(err *error) {
	c.cancel()
	if c.report != nil {
		c.info.Duration, c.info.Err = time.Since(c.began), *err
		c.report(c.ctx, c.info)
	}
}

// bucketKey is the context key of a call's bucket name.
type bucketKey struct{}

// bucketTracer adds the bucket's name to the spans of the coordinator, which knows only handles.
type bucketTracer struct{ trace.Tracer }

func (t bucketTracer) Start(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	if bucket, _ := ctx.Value(bucketKey{}).(string); bucket != "" {
		options = append(options, trace.WithAttributes(attribute.String("manykv.bucket", bucket)))
	}
	return t.Tracer.Start(ctx, name, options...)
}
