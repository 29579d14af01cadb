package coordinator

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/group"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Config configures a coordinator. Fields that are zero have their documented defaults.
type Config struct {
	// Self is the node on which this coordinator runs; empty in a client. A node reads its own
	// replicas.
	Self sharding.NodeID
	// Serve handles a request to this node itself, with MethodParts, MethodRead, MethodList or
	// MethodWatch. Required with Self. It may reserve memory for a large answer from
	// transport.MemoryOf.
	Serve func(ctx context.Context, method byte, request []byte) ([]byte, error)
	// Call sends a request to a node. Its errors are those of package transport.
	Call func(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error)
	// FetchMap returns a map newer than epoch, or nil if there is none.
	FetchMap func(ctx context.Context, epoch uint64) (*sharding.Map, error)
	// FormatVersion returns the cluster's format version; nil: it is unknown.
	FormatVersion func() int
	// Applied returns the index up to which this node's replica of a shard has applied its log, or 0. It may be nil.
	Applied func(sharding.Shard) uint64
	// Limits are the limits of each call.
	Limits kv.Limits
	// Reserve reserves more memory for an answer to another caller, for which some is already held. It
	// returns false if there is not enough. Release frees the memory. nil: no limit.
	Reserve func(held, bytes int64) bool
	Release func(bytes int64)
	// Copies limits the memory that large writes take for their commands and requests. nil: no limit.
	Copies *memory.Budget
	// AttemptTimeout is how long a read waits for one node before it asks another replica. A write
	// waits twice as long. Default: 2 s, twice an election time-out.
	AttemptTimeout time.Duration
	// Tracer starts a span for each call and each of its requests; nil: no tracing.
	Tracer trace.Tracer
}

// Coordinator sends batches to the shards of one cluster. It is safe for concurrent use. Its
// goroutines end with its calls, or up to a second later.
type Coordinator struct {
	*Reader     // for linearizable reads
	cfg         Config
	routes      routes
	writes      group.Group[writeKey, writeRequest, writeAnswer]
	levels      MethodSupport // nodes that support MethodRead
	filters     MethodSupport // nodes that support MethodList
	staleTarget staleTarget
	refresher   refresher
	positions   logPositions
	saved       savedPositions // of clients that take lanes for shards
}

// New returns a coordinator. It has no map until UseMap or the first call.
func New(cfg Config) (*Coordinator, error) {
	cfg.Limits = cfg.Limits.WithDefaults()
	if err := cfg.Limits.Validate(); err != nil {
		return nil, err
	}
	if cfg.Reserve == nil {
		cfg.Reserve, cfg.Release = func(int64, int64) bool { return true }, func(int64) {}
	}
	if cfg.AttemptTimeout == 0 {
		cfg.AttemptTimeout = 2 * time.Second
	}
	c := &Coordinator{cfg: cfg}
	c.Reader = c.Reading(kv.Linearizable, nil)
	c.staleTarget.begin()
	c.groupWrites()
	return c, nil
}

// UseMap replaces the map if m is newer. Until the whole map has arrived, a view of it does.
func (c *Coordinator) UseMap(m *sharding.Map) {
	if c.routes.use(m).byEpoch.IsView() {
		c.RefreshSoon()
	}
}

// Map returns the newest known map, or nil if there is none yet.
func (c *Coordinator) Map() *sharding.Map { return c.routes.load().m() }

// Leader returns the presumed leader of a shard. It is "" if there is no map yet or no such shard.
func (c *Coordinator) Leader(s sharding.Shard) sharding.NodeID {
	if t := c.routes.load(); t != nil {
		return t.leader(s)
	}
	return ""
}

// Supports reports whether the cluster is known to have at least the given format version.
func (c *Coordinator) Supports(version int) bool {
	return c.cfg.FormatVersion != nil && c.cfg.FormatVersion() >= version
}

func (c *Coordinator) limits() kv.Limits { return c.cfg.Limits }

// send sends a request to a node, or serves it with a function call if it is for this node.
func (c *Coordinator) send(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
	if node == c.cfg.Self && (method == wire.MethodParts || method == wire.MethodRead || method == wire.MethodList || method == wire.MethodWatch) {
		return c.serveOwn(ctx, method, request)
	}
	answer, err := c.cfg.Call(ctx, node, method, request)
	c.noteUnreached(ctx, err)
	return answer, err
}

// ask sends a request for parts and returns its answer.
func (c *Coordinator) ask(ctx context.Context, node sharding.NodeID, request []byte) (*wire.Answer, error) {
	b, err := c.send(ctx, node, wire.MethodParts, request)
	if err != nil {
		return nil, err
	}
	return wire.DecodeAnswer(b)
}

// table returns the routes, fetching a first map if there is none.
func (c *Coordinator) table(ctx context.Context) (*table, error) {
	if t := c.routes.load(); t != nil {
		return t, nil
	}
	m, err := c.cfg.FetchMap(ctx, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: no map of the cluster yet: %w", kv.ErrUnavailable, err)
	}
	if m == nil {
		return nil, fmt.Errorf("%w: the cluster is not formed yet", kv.ErrUnavailable)
	}
	return c.routes.use(m), nil
}
