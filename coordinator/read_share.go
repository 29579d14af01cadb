package coordinator

import (
	"context"
	"errors"
	"slices"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/group"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// A read of one key costs nearly as much as one of twenty keys: a confirmation by a majority,
// messages, wake-ups. So small reads of many callers share requests. A read is sent at once unless
// enough requests are in progress; then it waits until one of them ends, and is sent together with
// the others that wait.
//
// Only reads from the same node share requests, and a shared request is not repeated. If it leaves
// keys unread, for example because a shard has no leader, each caller reads its own again. So an
// unresponsive node delays only reads that need it, and a shard without a majority only its own
// reads.
//
// The answer to a shared request belongs to several callers, so none can reserve memory for it
// (WithMemory). It is small: callers read large values alone.

const (
	// readsAtOnce is how many requests to a node may be in progress before reads wait: one can be
	// built while the other travels.
	readsAtOnce = 2
	// maxSharedKeys is the size of the largest read that shares a request: larger ones gain nothing.
	maxSharedKeys = 16
	// fullRead is the number of waiting keys that are read without waiting any longer.
	fullRead = 1000
	// maxSharedAnswerBytes limits the large answers of a shared read to what a node returns at once, except
	// for a single larger value.
	maxSharedAnswerBytes = 4<<20 + transport.LargeAnswer
)

// sharedMemory returns the memory for the answers of one shared read.
func sharedMemory() *memory.Reservation {
	return &memory.Reservation{Budget: &memory.Budget{MaxBytes: maxSharedAnswerBytes, Temporary: true}, Strict: true}
}

// knownLarge reports whether an earlier attempt was refused because its values are large.
func knownLarge(ctx context.Context) bool {
	m := transport.MemoryOf(ctx)
	return m != nil && m.Held() > 0
}

// GatewayReader is a Reader for a gateway, whose clients read one or a few keys each. If States or
// Items cannot read all keys, they return what they have read together with an *UnreadError. It is safe
// for concurrent use. Its goroutines end with the calls that they serve.
type GatewayReader struct {
	*Reader
	shared [WithTTL + 1]*sharedReads // by detail; nil if such reads are not shared
}

// NewGatewayReader returns a GatewayReader of a reader.
func NewGatewayReader(r *Reader) *GatewayReader {
	first := *r
	first.once = true
	g := &GatewayReader{Reader: r}
	g.shared[WithValue] = newSharedReads(&first, WithValue)
	g.shared[WithTTL] = newSharedReads(&first, WithTTL)
	return g
}

// States returns the state of each key. Several keys may be read at different moments, even in one shard,
// unless they are Settled.
func (g *GatewayReader) States(ctx context.Context, bucket uint64, keys []string, detail Detail) ([]KeyState, error) {
	if shared := g.shared[detail]; shared != nil && len(keys) <= maxSharedKeys && !knownLarge(ctx) && g.c.cfg.Limits.CheckKeys(keys) == nil {
		if r := shared.get(ctx, bucket, keys); r.served {
			return r.found, r.err
		}
	}
	return g.states(ctx, bucket, keys, detail)
}

// Items is Reader.Items with the errors of a GatewayReader. Only reads of one key share requests:
// several keys of a shard must be read at the same moment, which a large shared answer does not
// guarantee.
func (g *GatewayReader) Items(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	if len(keys) != 1 {
		return getItems(ctx, g.Reader, bucket, keys)
	}
	states, err := g.States(ctx, bucket, keys, WithTTL)
	if len(states) == 0 || states[0].Version == 0 {
		return make([]*kv.Item, len(states)), err
	}
	return []*kv.Item{&states[0].Item}, err
}

// ItemsAtOnce is Reader.ItemsAtOnce.
func (g *GatewayReader) ItemsAtOnce(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	if len(keys) == 1 {
		return g.Items(ctx, bucket, keys)
	}
	return g.Reader.ItemsAtOnce(ctx, bucket, keys)
}

// readKey is what reads must have in common to share a request.
type readKey struct {
	node   sharding.NodeID
	bucket uint64
}

// sharedResult is one caller's result of a shared read. served is false if the caller has to read
// its keys again.
type sharedResult struct {
	found  []KeyState
	served bool
	err    error
}

// sharedReads lets reads with the same detail share requests.
type sharedReads struct {
	by    *Reader // repeats no failed request
	op    wire.Op
	group group.Group[readKey, []string, sharedResult]
}

func newSharedReads(by *Reader, detail Detail) *sharedReads {
	g := &sharedReads{by: by, op: detailOps[detail]}
	g.group.AtOnce, g.group.Full = readsAtOnce, fullRead
	g.group.Run = func(ctx context.Context, key readKey, calls [][]string, own bool) ([]sharedResult, error) {
		if !own {
			ctx = WithMemory(ctx, sharedMemory())
		}
		keys := calls[0]
		if len(calls) > 1 {
			keys = slices.Concat(calls...)
		}
		found, err := by.states(ctx, key.bucket, keys, detail)
		if own && errors.Is(err, transport.ErrNoMemory) { // the caller's own memory
			return []sharedResult{{found, true, err}}, nil
		}
		reads := make([]sharedResult, len(calls))
		from := 0
		for i := range calls {
			r, to := &reads[i], from+len(calls[i])
			r.served, r.err = outcomeOf(err, from, to)
			if r.served && r.err == nil {
				r.found = found[from:to:to]
			}
			from = to
		}
		return reads, nil
	}
	return g
}

// get reads keys, together with other callers' if there are any.
func (g *sharedReads) get(ctx context.Context, bucket uint64, keys []string) sharedResult {
	node, ok := g.by.nodeOf(g.op, bucket, keys)
	if !ok {
		return sharedResult{}
	}
	r, err := g.group.Do(ctx, readKey{node, bucket}, slices.Clone(keys), len(keys)) // the caller may return first
	if err != nil {
		return sharedResult{served: true, err: &timeUpError{class: kv.ErrUnavailable, cause: cause.Of(ctx)}}
	}
	return r
}

// nodeOf returns the node that a read of keys asks first, or "" if there is no map yet. It returns
// false if the read asks several nodes.
func (r *Reader) nodeOf(op wire.Op, bucket uint64, keys []string) (node sharding.NodeID, one bool) {
	t := r.c.router.Current()
	if t == nil {
		return "", true
	}
	ranking := r.c.router.Rank(t, r.newBatch(op, bucket, keys, nil).scope(t.Map), route.Tries{})
	for i, key := range keys {
		next := ranking.Pick(t.Map.ShardOfKey(bucket, key))
		if i > 0 && next != node {
			return "", false
		}
		node = next
	}
	return node, true
}

// outcomeOf translates the error of a shared read to one caller's keys.
func outcomeOf(err error, from, to int) (served bool, _ error) {
	if unread, ok := errors.AsType[*UnreadError](err); ok {
		if !unread.Any(from, to) {
			return true, nil
		}
		return false, unread.Err
	}
	if errors.Is(err, kv.ErrTooLarge) { // too large only together
		return false, nil
	}
	return true, err
}
