package requests

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/signal"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Config is what a Server needs from its node.
type Config struct {
	Name     sharding.NodeID
	Limits   kv.Limits
	SlowCall time.Duration  // duration from which a request is logged; negative: never
	Answers  *memory.Budget // for answers being built
	Tracer   trace.Tracer   // nil: no tracing
	Logger   *slog.Logger
	Meter    Meter

	Replica     func(sharding.Shard) Replica // returns nil if this node has none
	Peers       *peer.Nodes
	Coordinator *coordinator.Coordinator
	Supports    func(version int) error // returns nil if the cluster has this format version
	Redirected  func()                  // called when a caller is redirected to another node
}

// Replica is this node's replica of a shard.
type Replica interface {
	Shard() sharding.Shard
	Data() *fsm.Data // nil for the meta group
	Leads() bool
	Leader() sharding.NodeID // the known leader, or ""
	// AwaitLeader waits for a leader while the leadership moves.
	AwaitLeader(ctx context.Context) sharding.NodeID
	// Confirm begins to prove that the replica still leads.
	Confirm(level kv.Level) *readindex.Confirmation
	// Propose proposes commands in order, without waiting for their results. An error means that nothing was proposed.
	Propose(ctx context.Context, commands [][]byte) (wait func(context.Context) []wire.Result, err error)
	Now() uint64            // the current shard time in ms
	Left(end uint64) uint64 // the remaining TTL, in ms, of a key that expires at end; 0 if it does not expire
	// CountRead and CountWritten add to the load of the shard.
	CountRead(keys int)
	CountWritten(keys int)
}

// Server serves this node's parts of batches, lists, watches and the scans of backups.
type Server struct {
	cfg     Config
	slow    *rate.Limiter // limits log lines about slow requests
	watches *watchPace
	scans   scans
	indexes indexRequests
	ages    sync.Map // Replica → *freshness

	bytesPerKey atomic.Int32 // in the last answer to a get-many

	mapUpdated signal.Flag // raised whenever the map is replaced

	scripts atomic.Pointer[Scripts] // of this node
}

// New returns a Server. Run must be running while it serves requests.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, slow: rate.NewLimiter(slowPerSecond, slowAtOnce), watches: newWatchPace(), mapUpdated: cfg.Peers.Updates()}
	s.indexes.Run, s.indexes.AtOnce, s.indexes.Patience = s.requestIndexes, 1, indexPatience
	return s
}

// Close ends all scans.
func (s *Server) Close() { s.scans.close() }

// Serve serves a batch, this node's parts of one, a list or a watch.
func (s *Server) Serve(ctx context.Context, method byte, request []byte) ([]byte, error) {
	switch method {
	case wire.MethodRead:
		level, inner, request, err := wire.DecodeRead(request)
		if err != nil {
			return nil, err
		}
		return s.serveAged(ctx, &wire.FilteredRequest{Level: level, Method: inner, Inner: request}, s.cfg.Coordinator.ServeBatchAt)
	case wire.MethodList:
		r, err := wire.DecodeFilteredRequest(request)
		if err != nil {
			return nil, err
		}
		return s.serveAged(ctx, r, func(ctx context.Context, reads *coordinator.Reader, _ []byte) ([]byte, error) {
			return s.cfg.Coordinator.ServeFiltered(ctx, reads, r)
		})
	case wire.MethodBatch:
		return s.coordinate(ctx, s.cfg.Coordinator.Reader, request, s.cfg.Coordinator.ServeBatchAt)
	case wire.MethodWatch:
		return s.serveWatch(ctx, request)
	default:
		answer, _, err := s.serveParts(ctx, kv.Linearizable, wire.Filter{}, request)
		return answer, err
	}
}

// batchMethod is a method of the coordinator that serves a whole batch.
type batchMethod func(ctx context.Context, reads *coordinator.Reader, request []byte) ([]byte, error)

// serveAged serves a read at a consistency level. The answer says how old it may be.
func (s *Server) serveAged(ctx context.Context, r *wire.FilteredRequest, serve batchMethod) (answer []byte, err error) {
	var age time.Duration
	if r.Method == wire.MethodParts {
		answer, age, err = s.serveParts(ctx, r.Level, r.Filter, r.Inner)
	} else {
		reads := s.cfg.Coordinator.Reading(r.Level, func(a time.Duration) { age = max(age, a) })
		answer, err = s.coordinate(ctx, reads, r.Inner, serve)
	}
	if err != nil {
		return nil, err
	}
	return wire.AppendAge(age, answer), nil
}

// coordinate serves a whole batch for a client that cannot reach all nodes.
func (s *Server) coordinate(ctx context.Context, reads *coordinator.Reader, request []byte, serve batchMethod) ([]byte, error) {
	began := time.Now()
	answer, err := serve(ctx, reads, request)
	if op, code, ok := wire.BatchOutcome(request, answer); ok {
		s.cfg.Meter.Batch(op, outcomeOfCode(code), time.Since(began))
	}
	return answer, err
}
