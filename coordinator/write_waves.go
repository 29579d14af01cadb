package coordinator

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/coalesce"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// A call with one pair costs about as much as one with fifty: its number, its command, its timers and its
// answer. So a gateway turns the small writes of all its clients into one call for each shard. These calls begin
// together, so that they share frames and syncs, but each has its own request: a shard without a majority holds up only
// the writes that have a key in it.

const (
	// fewWriters is how many callers write without waiting for each other.
	fewWriters = 3
	// maxWaveWait is the longest that a write waits for others.
	maxWaveWait = 5 * time.Millisecond
	// ownCallKeys is the number of keys for each shard from which a set is a call of its own. A wave would save it
	// few commands, and would cost a request for each shard instead of one for each node.
	ownCallKeys = 8
	// maxIncrements is how many increments one call may have, because a shard remembers only so many
	// results of a call.
	maxIncrements = codec.MaxCallResults
)

// GatewayWriter provides the write methods of Sessions for a gateway, whose clients write one or a few keys each. It
// combines their sets and increments. Its errors cannot be retried. It is safe for concurrent use, and its
// goroutines end with the calls that they serve.
type GatewayWriter struct {
	*Sessions
	c     *Coordinator
	waves coalesce.Waves[portionKey, *portion]
}

// NewGatewayWriter returns a GatewayWriter that uses sessions of c.
func NewGatewayWriter(c *Coordinator, s *Sessions) *GatewayWriter {
	g := &GatewayWriter{Sessions: s, c: c}
	g.waves.Run = g.writePortions
	g.waves.Few = fewWriters
	g.waves.MaxWait = maxWaveWait
	return g
}

// Increment is an increment of one key, and its result.
type Increment struct {
	Key   string
	Delta int64

	Sum int64
	Err error
}

// FitOneCommand reports whether a set of these pairs is atomic if they share a slot.
func FitOneCommand(limits kv.Limits, pairs []kv.Pair) bool {
	size := 0
	for i := range pairs {
		size += pairBytes(&pairs[i])
	}
	return len(pairs) <= limits.BatchKeys && size <= commandRoom(limits)
}

// pairBytes returns the size of a pair as packer.gather counts it.
func pairBytes(p *kv.Pair) int { return len(p.Key) + len(p.Value) + 2*binary.MaxVarintLen32 }

// commandRoom returns how many such bytes fit into a command.
func commandRoom(limits kv.Limits) int {
	return min(limits.EntryBytes-kv.CommandOverhead, limits.BatchBytes)
}

// SetManyFor is Sessions.SetManyFor.
func (g *GatewayWriter) SetManyFor(ctx context.Context, bucket uint64, pairs []kv.Pair, ttl time.Duration) (err error) {
	alone := func() { err = g.Sessions.SetManyFor(ctx, bucket, pairs, ttl) }
	size := 0
	for i := range pairs {
		size += len(pairs[i].Key) + len(pairs[i].Value)
	}
	valid := len(pairs) > 0 && g.c.cfg.Limits.CheckPairs(pairs) == nil && (ttl == 0 || kv.CheckTTL(ttl) == nil)
	if !valid || size > maxSharedWriteBytes || !g.mayWait(ctx) || len(pairs) >= ownCallKeys*len(g.c.Map().Groups) {
		alone()
		return err
	}
	key := portionKey{op: wire.OpSet, bucket: bucket, ttl: ttl}
	if ttl != 0 {
		key.op = wire.OpSetFor
	}
	var parts []coalesce.Part[portionKey, *portion]
	g.waves.Do(ctx, alone, func() []coalesce.Part[portionKey, *portion] {
		parts = g.divide(ctx, key, portion{pairs: pairs}, len(pairs), func(i int) string { return pairs[i].Key })
		return parts
	})
	if parts == nil {
		return err
	}
	return setError(key.op, pairs, parts)
}

// Increment is Sessions.Increment.
func (g *GatewayWriter) Increment(ctx context.Context, bucket uint64, key string, delta int64) (int64, error) {
	one := []Increment{{Key: key, Delta: delta}}
	g.IncrementEach(ctx, bucket, one)
	return one[0].Sum, one[0].Err
}

// IncrementEach makes independent increments, in any order, and sets the result of each as Increment
// would return it.
func (g *GatewayWriter) IncrementEach(ctx context.Context, bucket uint64, each []Increment) {
	invalid := func(n Increment) bool { return g.c.cfg.Limits.CheckKey(n.Key) != nil }
	if len(each) == 0 || slices.ContainsFunc(each, invalid) || !g.mayWait(ctx) {
		wait.EachLimited(len(each), maxConcurrent, func(i int) { g.incrementAlone(ctx, bucket, &each[i]) })
		return
	}
	if g.incrementBatch(ctx, bucket, each) {
		return
	}
	parts := g.divide(ctx, portionKey{op: wire.OpIncrement, bucket: bucket}, portion{increments: each}, len(each), func(i int) string { return each[i].Key })
	alone := func() {
		wait.EachLimited(len(parts), maxConcurrent, func(i int) { g.write(ctx, parts[i].Key, []*portion{parts[i].In}) })
	}
	g.waves.Do(ctx, alone, func() []coalesce.Part[portionKey, *portion] { return parts })
}

func (g *GatewayWriter) incrementAlone(ctx context.Context, bucket uint64, n *Increment) {
	n.Sum, n.Err = g.Sessions.Increment(ctx, bucket, n.Key, n.Delta)
}

// mayWait reports whether a write may share calls with others. A traced one may not, because its span
// would not show its requests.
func (g *GatewayWriter) mayWait(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Until(deadline) >= minSharingTime && ctx.Err() == nil && g.c.Map() != nil && !trace.SpanContextFromContext(ctx).IsSampled()
}
