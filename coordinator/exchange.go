package coordinator

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// exchange is one request of a round and its answer.
type exchange struct {
	node            sharding.NodeID
	epoch           uint64 // of the map that was used
	splits          bool   // that map has split shards
	parts           []*part
	answer          *wire.Answer
	err             error
	slow            bool // the time for this node ran out
	refusedTogether bool // it was shared with other writes, one of which may have caused the final refusal of a part
	plain           bool // a level was requested, but the node does not support levels
	age             time.Duration
}

// encode encodes a read's request to one node.
func (b *batch) encode(x *exchange) []byte {
	head := wire.Request{Epoch: x.epoch, Op: b.op, KnowsSplits: x.splits, Positions: b.dating != nil, Bucket: b.bucket}
	head.AnyReplica = b.unreached || !b.toLeader && x.node == b.c.cfg.Self
	req := head.AppendHeader(make([]byte, 0, wire.HeaderBytes*(1+len(x.parts))), len(x.parts))
	for _, p := range x.parts {
		if b.op == wire.OpList {
			req = binary.BigEndian.AppendUint32(req, uint32(p.shard))
			req = binary.BigEndian.AppendUint64(req, b.list.cursor)
			req = binary.AppendUvarint(req, uint64(b.list.most))
			continue
		}
		req = wire.AppendPartHeader(req, p.shard, len(p.positions))
		for _, i := range p.positions {
			req = kv.AppendString(req, b.keys[i])
		}
	}
	return req
}

// exchange sends one request. The request gets only a part of the remaining time, so that a hanging
// node does not use up all of it, and a longer one after each time-out, so that a large message
// over a slow link arrives eventually.
func (b *batch) exchange(ctx context.Context, x *exchange) {
	most := b.c.cfg.AttemptTimeout * time.Duration(b.slow+1)
	if b.call != nil {
		most *= writeAttempts
	}
	attempt, done := context.WithTimeout(ctx, most)
	defer done()
	attempt, span := x.begin(attempt, b.c.cfg.Tracer)
	defer func() { span.end(x.err) }()
	began := time.Now()
	answer, err := b.send(attempt, x, span.place())
	x.slow = attempt.Err() != nil || time.Since(began) > most-most/slowShare
	if err == nil && len(answer.Parts) != len(x.parts) {
		err = fmt.Errorf("node %s answered %d parts of %d", x.node, len(answer.Parts), len(x.parts))
	}
	x.answer, x.err = answer, err
}

// send sends the request, possibly together with other writes, and returns the answer to its parts.
// place is the context of the request's span.
func (b *batch) send(ctx context.Context, x *exchange, place trace.SpanContext) (*wire.Answer, error) {
	if b.call == nil {
		return b.sendAlone(ctx, x, place)
	}
	return b.sendWrite(ctx, x, place)
}

func (b *batch) sendAlone(ctx context.Context, x *exchange, place trace.SpanContext) (a *wire.Answer, err error) {
	request := wire.AppendTrace(b.encode(x), place)
	if b.op == wire.OpList && !b.list.filter.IsZero() {
		if a, known, err := b.askFiltered(ctx, x, request); known {
			return a, err
		}
	}
	if b.level == kv.Linearizable {
		return b.c.ask(ctx, x.node, request)
	}
	a, x.age, x.plain, err = b.c.askAt(ctx, x.node, request, b.level)
	return a, err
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

// askFiltered sends a filtered list to a node. known is false if the node does not support filters.
func (b *batch) askFiltered(ctx context.Context, x *exchange, request []byte) (a *wire.Answer, known bool, err error) {
	r := wire.FilteredRequest{Level: b.level, Method: wire.MethodParts, Filter: b.list.filter, Inner: request}
	answer, known, err := b.c.filters.Call(x.node, func() ([]byte, error) {
		return b.c.send(ctx, x.node, wire.MethodList, r.Append(nil))
	})
	b.list.unfiltered = !known
	if err != nil || !known {
		return nil, known, err
	}
	if x.age, answer, err = wire.DecodeAge(answer); err != nil {
		return nil, true, err
	}
	a, err = wire.DecodeAnswer(answer)
	return a, true, err
}

// askAt is ask for a read at a consistency level. plain means that the node does not support
// levels, and got the request without one.
func (c *Coordinator) askAt(ctx context.Context, node sharding.NodeID, request []byte, level kv.Level) (a *wire.Answer, age time.Duration, plain bool, err error) {
	b, known, err := c.levels.Call(node, func() ([]byte, error) {
		return c.send(ctx, node, wire.MethodRead, wire.AppendRead(level, wire.MethodParts, request))
	})
	if !known {
		a, err = c.ask(ctx, node, request)
		return a, 0, true, err
	}
	if err == nil {
		age, b, err = wire.DecodeAge(b)
	}
	if err == nil {
		a, err = wire.DecodeAnswer(b)
	}
	return a, age, false, err
}
