// Package calllog logs slow and refused calls, with the same fields for every interface of a node.
//
// A gateway merges the calls of its clients, so only the node where a call enters the cluster knows its user. That node logs
// the call, and the nodes that serve its parts log those, with their stages.
//
// This package is not meant for users.
package calllog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Such calls come in bursts, and a few lines are enough to see why.
const (
	linesPerSecond = 5
	linesAtOnce    = 20
	maxShards      = 16
)

// Log logs the calls of one interface. It is safe for concurrent use, and a nil Log wants no call.
type Log struct {
	logger   *slog.Logger
	slowCall time.Duration
	// Each kind of line has its own limit, so that a flood of refusals hides no slow call.
	slow, refused *rate.Limiter
}

// New returns a Log for an interface, such as "redis". Calls are slow from slowCall on, if that is positive.
func New(logger *slog.Logger, iface string, slowCall time.Duration) *Log {
	return &Log{
		logger: logger.With("interface", iface), slowCall: slowCall,
		slow: rate.NewLimiter(linesPerSecond, linesAtOnce), refused: rate.NewLimiter(linesPerSecond, linesAtOnce),
	}
}

// IsRefusal reports whether an error means that the cluster could not serve a valid call. A caller's own mistakes don't count.
func IsRefusal(err error) bool {
	return err != nil && (errors.Is(err, kv.ErrBusy) || errors.Is(err, kv.ErrUnavailable)) && !errors.Is(err, kv.ErrUnknown)
}

// IsSlow reports whether a call that has taken so long is slow.
func (l *Log) IsSlow(took time.Duration) bool {
	return l != nil && l.slowCall > 0 && took >= l.slowCall
}

// Wants reports whether to Write a call, and counts it against the limit. It costs other calls only a few comparisons.
// A call whose client has cancelled ctx also fails as unavailable, but was not refused.
func (l *Log) Wants(ctx context.Context, took time.Duration, refused bool) bool {
	if l.IsSlow(took) {
		return l.slow.Allow()
	}
	return refused && l != nil && !errors.Is(ctx.Err(), context.Canceled) && l.refused.Allow()
}

// Call describes a call. Its line omits what is unknown.
type Call struct {
	Operation, Bucket string
	User, Address     string
	Shards            []sharding.Shard // in any order, and with repetitions
	Took              time.Duration
	Err               error
}

// ShardsOf returns the shard of each key. It returns nil without a map or a bucket's handle.
func ShardsOf(m *sharding.Map, handle uint64, keys []string) (shards []sharding.Shard) {
	if m == nil || handle == 0 {
		return nil
	}
	for _, key := range keys {
		shards = append(shards, m.ShardOfKey(handle, key))
	}
	return shards
}

// Write logs a call that Wants has accepted, with the trace of ctx and with further attributes.
func (l *Log) Write(ctx context.Context, c Call, more ...any) {
	var args []any
	add := func(name, value string) {
		if value != "" {
			args = append(args, name, fmt.Sprintf("%.300s", value))
		}
	}
	add("operation", c.Operation)
	add("bucket", c.Bucket)
	add("user", c.User)
	add("address", c.Address)
	add("shards", formatShards(c.Shards))
	if id := trace.SpanContextFromContext(ctx).TraceID(); id.IsValid() {
		add("trace", id.String())
	}
	args = append(append(args, "took", c.Took.Round(time.Microsecond)), more...)
	if batch, ok := errors.AsType[*kv.BatchError](c.Err); ok { // its own text may have a key
		c.Err = batch.Err
	}
	if c.Err != nil {
		add("error", c.Err.Error())
	}
	if l.IsSlow(c.Took) {
		l.logger.Warn("slow call", args...)
	} else {
		l.logger.Warn("refused call", args...)
	}
}

func formatShards(shards []sharding.Shard) (text string) {
	for i, s := range slices.Compact(slices.Sorted(slices.Values(shards))) {
		if i > 0 {
			text += ","
		}
		if i == maxShards {
			return text + "..."
		}
		text += fmt.Sprint(uint32(s))
	}
	return text
}
