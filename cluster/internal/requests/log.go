package requests

import (
	"context"
	"strconv"
	"time"

	"github.com/manykv/manykv/cluster/internal/access"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/calllog"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/transport"
)

// isRefusal is calllog.IsRefusal for an outcome.
func (o Outcome) isRefusal() bool { return o == OutcomeBusy || o == OutcomeUnavailable }

// logParts logs a slow or refused request for parts.
func (s *Server) logParts(q *wire.Request, t *timing, took time.Duration) {
	call := s.describe(t.ctx, q.Op, q.Bucket, took)
	call.Err = t.refusal
	if t.refusal != nil && !s.cfg.PartsLog.IsSlow(took) {
		call.Shards = append(call.Shards, t.refusedBy)
	} else {
		for i := range q.Parts {
			call.Shards = append(call.Shards, q.Parts[i].Shard)
		}
	}
	args := []any{"keys", t.asked, "parts", len(q.Parts), "outcome", t.outcome.String()}
	for i, spent := range t.stages {
		if spent > 0 {
			args = append(args, stageNames[i], spent.Round(time.Microsecond))
		}
	}
	s.cfg.PartsLog.Write(coordinator.ContextWithTrace(t.ctx, q.Trace), call, args...)
}

// logBatch logs a slow or refused batch that this node has coordinated for a client.
func (s *Server) logBatch(ctx context.Context, request, answer []byte, took time.Duration) {
	r, err := wire.DecodeBatchRequest(request)
	if err != nil { // cannot happen: it has been served
		return
	}
	keys := r.Keys
	for i := range r.Pairs {
		keys = append(keys, r.Pairs[i].Key)
	}
	for i := range r.Changes {
		keys = append(keys, r.Changes[i].Key)
	}
	call := s.describe(ctx, r.Op, r.Bucket, took)
	call.Shards = calllog.ShardsOf(s.cfg.Peers.Map(), r.Bucket, keys)
	code, detail := wire.DecodeFailure(wire.NewDecoder(answer))
	call.Err = code.Err(detail)
	s.cfg.BatchLog.Write(coordinator.ContextWithTrace(ctx, r.Trace), call, "keys", len(keys), "outcome", outcomeOfCode(code).String())
}

// LogUnadmitted logs a request that an overloaded node has refused before Serve.
func (s *Server) LogUnadmitted(ctx context.Context, method byte, request []byte, why error) {
	if method == wire.MethodWatch || !s.cfg.PartsLog.Wants(ctx, 0, true) {
		return
	}
	op, buckets, err := wire.RequestBuckets(nil, method, request)
	if err != nil || len(buckets) == 0 {
		return
	}
	call := s.describe(ctx, op, buckets[0], 0)
	call.Err = why
	s.cfg.PartsLog.Write(ctx, call, "outcome", OutcomeBusy.String())
}

// describe describes the call that ctx belongs to. A call of this node's own gateways has neither a user nor an address.
func (s *Server) describe(ctx context.Context, op wire.Op, handle uint64, took time.Duration) calllog.Call {
	call := calllog.Call{Operation: op.String(), Bucket: s.cfg.Names.KnownName(handle), Took: took}
	if call.Bucket == "" {
		call.Bucket = "id:" + strconv.FormatUint(bucketid.Of(handle), 10)
	}
	if from, ok := transport.CallerIdentity(ctx); ok {
		call.User = access.UserOf(from.Role, from.Name)
		call.Address, _ = transport.CallerAddr(ctx)
	}
	return call
}
