package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

const (
	// defaultPace is the number of calls per second of all workers together. They could make
	// several times as many, but a run's faults must fit between its first and last
	// call.
	defaultPace = 1000
	// paceTick is how often calls are let through.
	paceTick = 10 * time.Millisecond
	// maxBacklog is how many missed calls the workers may make up for at full speed after an
	// outage: wrong responses are most likely in the seconds after a fault.
	maxBacklog = 1000
)

// Route is how a client reaches a bucket: through one node, or by choosing the nodes itself.
type Route struct {
	Name   string // the node that coordinates, the client's zone, or "any node"
	Bucket *client.Bucket

	// redis, http or library, if not nil, is used instead of Bucket.
	redis   *redisNode
	http    *httpCaller
	library *libraryCaller
}

// calls returns the interface that the task registers uses.
func (r Route) calls() registers {
	if r.redis != nil {
		return r.redis
	}
	if r.http != nil {
		return r.http
	}
	if r.library != nil {
		return r.library
	}
	return r.Bucket
}

// hasUpdates reports whether the route has batches of swaps and increments.
func (r Route) hasUpdates() bool { return r.redis == nil && r.library == nil }

// registers is a bucket, accessed by any protocol.
type registers interface {
	Get(ctx context.Context, key string) (value []byte, found bool, err error)
	Exists(ctx context.Context, key string) (bool, error)
	GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error)
	GetVersion(ctx context.Context, key string) (value []byte, version uint64, found bool, err error)
	CompareAndSwap(ctx context.Context, key string, version uint64, value []byte) (uint64, error)
	Increment(ctx context.Context, key string, delta int64) (int64, error)
	Set(ctx context.Context, key string, value []byte) error
	SetMany(ctx context.Context, pairs []kv.Pair) error
	Delete(ctx context.Context, key string) error
	DeleteMany(ctx context.Context, keys []string) error
}

// RedisRoute returns a route through a node's Redis port. Only Registers can use it.
func RedisRoute(node, addr string) Route {
	return Route{Name: node + " by Redis", redis: &redisNode{addr: addr, database: "0"}} // see RedisDatabases
}

// Reading returns the same routes of Go clients with another consistency level.
func Reading(level kv.Level, routes []Route) []Route {
	changed := make([]Route, len(routes))
	for i, r := range routes {
		changed[i] = Route{Name: r.Name, Bucket: r.Bucket.Reading(level)}
	}
	return changed
}

// Registers has workers read, write, compare-and-swap and increment the same few keys, alone
// and in batches. It records what they see in a history for check.Linearizable.
type Registers struct {
	History *check.History
	Tally   *Tally
	Seed    uint64
	// Calls is the minimum number of calls.
	Calls int
	// Pace is the maximum number of calls per second; default 1,000.
	Pace int
	// Workers has the routes of each worker, which uses one at a time.
	Workers [][]Route

	prefix         string // begins each key, so that several Registers can share a history
	backlog        int    // replaces maxBacklog, if not 0
	keys, counters *hotKeys
}

// AddLeaderReads adds a worker with leader reads for each list of routes. Call it after adding the
// other workers. It raises Pace and Calls so that those make as many calls as without it: only they
// can find defects in leases and in reads from followers.
func (w *Registers) AddLeaderReads(workers ...[]Route) {
	others := len(w.Workers)
	for _, routes := range workers {
		w.Workers = append(w.Workers, Reading(kv.Leader, routes))
	}
	w.Pace = cmp.Or(w.Pace, defaultPace) * len(w.Workers) / others
	w.Calls = w.Calls * len(w.Workers) / others
}

// Run makes calls until there were at least Calls and running has ended. It returns an error if a
// call fails for another reason than a fault.
func (w *Registers) Run(ctx, running context.Context) error {
	w.keys, w.counters = newHotKeys(w.prefix+"k", hotCount), newHotKeys(w.prefix+"c", counterCount)
	permits := make(chan struct{}, cmp.Or(w.backlog, maxBacklog))
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(permits)
		return w.pace(ctx, running, permits)
	})
	for i, routes := range w.Workers {
		one := &worker{
			history: w.History, tally: w.Tally, keys: w.keys, counters: w.counters, routes: routes,
			id: i, process: w.History.NewProcess(),
			rand: rand.New(rand.NewPCG(w.Seed, uint64(i)+1)),
		}
		g.Go(func() error { return one.run(ctx, permits) })
	}
	return g.Wait()
}

// pace lets workers make a call each time it sends to permits, until there were enough.
func (w *Registers) pace(ctx, running context.Context, permits chan<- struct{}) error {
	pace := cmp.Or(w.Pace, defaultPace)
	handed, due := 0, 0
	for running.Err() == nil || handed < w.Calls {
		awaitMultiple(ctx, stretched(running, paceTick))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		for due += pace; due >= int(time.Second/paceTick); due -= int(time.Second / paceTick) {
			select {
			case permits <- struct{}{}:
				handed++
			default: // the workers are that far behind
			}
		}
	}
	return nil
}

// ReadAll reads every key ever used through a route, as a process of its own, and adds
// the results to the history. The nodes must be healthy, so a read that fails before ctx
// ends is an error.
func (w *Registers) ReadAll(ctx context.Context, route Route) error {
	const page = 5000
	keys := append(w.keys.all(), w.counters.all()...)
	one := &worker{history: w.History, tally: w.Tally, keys: w.keys, counters: w.counters, process: w.History.NewProcess()}
	for some := range slices.Chunk(keys, page) {
		if err := one.getMany(ctx, route, some); err != nil {
			return fmt.Errorf("final read of %d keys via %s: %w", len(keys), route.Name, err)
		}
	}
	return nil
}

const (
	// hotCount is the number of keys in use at a time: few, so that callers compete
	// for them. counterCount is the same for counters.
	hotCount     = 30
	counterCount = 6
	// keyOperations and keyUnknown are the limits at which a key is replaced:
	// the checker's work grows with the square of a key's operations and with
	// the power set of its unknown writes.
	keyOperations = 300
	keyUnknown    = 8
)

// hotKeys is the set of keys in use; worn-out keys are replaced by fresh ones. It is
// safe for concurrent use.
type hotKeys struct {
	prefix string // begins the name of each key

	mu    sync.Mutex // guards the fields below
	names []string   // all keys so far
	inUse []hotKey
}

type hotKey struct {
	name       string
	operations int
	unknown    int
}

func newHotKeys(prefix string, count int) *hotKeys {
	k := &hotKeys{prefix: prefix, inUse: make([]hotKey, count)}
	for i := range k.inUse {
		k.replace(i)
	}
	return k
}

// replace replaces the i-th key by a fresh one.
func (k *hotKeys) replace(i int) {
	name := fmt.Sprintf("%s%05d", k.prefix, len(k.names))
	k.names = append(k.names, name)
	k.inUse[i] = hotKey{name: name}
}

// pick returns n different keys.
func (k *hotKeys) pick(r *rand.Rand, n int) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	picked := make([]string, n)
	for at, i := range r.Perm(len(k.inUse))[:n] {
		if k.inUse[i].operations >= keyOperations || k.inUse[i].unknown >= keyUnknown {
			k.replace(i)
		}
		k.inUse[i].operations++
		picked[at] = k.inUse[i].name
	}
	return picked
}

// unknown notes a write of unknown outcome to a key.
func (k *hotKeys) unknown(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range k.inUse {
		if k.inUse[i].name == name {
			k.inUse[i].unknown++
		}
	}
}

// all returns all keys ever used.
func (k *hotKeys) all() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.names)
}
