package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

const (
	// shortestCall and longestCall bound the timeouts of calls: shorter and longer
	// than an election, so that callers give up before, during and after one.
	shortestCall = 500 * time.Millisecond
	longestCall  = 3 * time.Second
	// minKeys and maxKeys bound the size of a batch.
	minKeys, maxKeys = 2, 8
	// callsOfARoute is how many calls, on average, a worker makes before it changes its route. After
	// a failed call it changes it immediately.
	callsOfARoute = 20
)

// worker makes one call after the other.
type worker struct {
	history *check.History
	tally   *Tally
	keys    *hotKeys
	// counters are the keys that are incremented; the others hold unique values.
	counters *hotKeys
	routes   []Route
	id       int
	process  int
	rand     *rand.Rand
	written  int       // number of values so far, which makes each one unique
	readers  []*worker // the processes of getTogether
}

func (w *worker) run(ctx context.Context, permits <-chan struct{}) (err error) {
	defer func() {
		for _, r := range w.routes {
			if r.redis != nil {
				err = errors.Join(err, r.redis.close())
			}
		}
	}()
	route := w.rand.IntN(len(w.routes))
	for range permits {
		err := w.call(ctx, w.routes[route])
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && !Explained(err):
			return fmt.Errorf("worker %d via %s: %w", w.id, w.routes[route].Name, err)
		case err != nil || w.rand.IntN(callsOfARoute) == 0:
			route = w.rand.IntN(len(w.routes))
		}
	}
	return nil
}

// withTimeout gives a call a random timeout.
func (w *worker) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, shortestCall+time.Duration(w.rand.Int64N(int64(longestCall-shortestCall))))
}

// call makes one call of a random kind on random keys.
func (w *worker) call(untimed context.Context, route Route) error {
	ctx, cancel := w.withTimeout(untimed)
	defer cancel()
	one := w.keys.pick(w.rand, 1)
	many := w.keys.pick(w.rand, minKeys+w.rand.IntN(maxKeys-minKeys+1))
	switch n := w.rand.IntN(100); {
	case n < 18:
		return w.get(ctx, route, one[0])
	case n < 24:
		return w.exists(ctx, route, one[0])
	case n < 40:
		return w.set(ctx, route, one)
	case n < 46:
		return w.delete(ctx, route, one)
	case n < 50 && route.redis == nil && route.http == nil:
		return w.getTogether(ctx, route, many)
	case n >= 58 && n < 64 && route.redis == nil:
		return w.getPartial(ctx, route, route.calls().(partialReader), many)
	case n < 64:
		return w.getMany(ctx, route, many)
	case n < 78:
		return w.set(ctx, route, many)
	case n < 83:
		return w.delete(ctx, route, many)
	case n < 86 && route.hasUpdates():
		swaps, operations, err := w.prepareSwaps(ctx, route, many)
		if err != nil {
			return err
		}
		return w.swapMany(untimed, route, swaps, operations)
	case n < 91:
		return w.swap(ctx, route, one[0])
	case n < 94 && route.hasUpdates():
		return w.incrementMany(ctx, route, w.counters.pick(w.rand, counterCount/2))
	default:
		return w.count(ctx, route, w.counters.pick(w.rand, 1)[0])
	}
}

func (w *worker) get(ctx context.Context, route Route, key string) error {
	op := check.Operation{Kind: check.Get, Key: key, Call: w.history.Now()}
	value, found, err := route.calls().Get(ctx, key)
	op.Return = w.history.Now()
	op.Value = string(value)
	op.Found = found
	return w.hasRead("get", route, err, op)
}

func (w *worker) exists(ctx context.Context, route Route, key string) error {
	op := check.Operation{Kind: check.Exists, Key: key, Call: w.history.Now()}
	found, err := route.calls().Exists(ctx, key)
	op.Return, op.Found = w.history.Now(), found
	return w.hasRead("exists", route, err, op)
}

func (w *worker) getMany(ctx context.Context, route Route, keys []string) error {
	call := w.history.Now()
	pairs, err := route.calls().GetMany(ctx, keys)
	end := w.history.Now()
	if err == nil && len(pairs) != len(keys) {
		return fmt.Errorf("get-many answered %d of %d keys", len(pairs), len(keys))
	}
	operations := make([]check.Operation, len(pairs))
	for i, p := range pairs {
		operations[i] = check.Operation{Kind: check.Get, Key: keys[i], Call: call, Return: end, Found: p != nil}
		if p == nil {
			continue
		}
		if p.Key != keys[i] {
			return fmt.Errorf("get-many answered key %q in place %d, want %q", p.Key, i, keys[i])
		}
		operations[i].Value = string(p.Value)
	}
	return w.hasRead("get-many", route, err, operations...)
}

// getTogether reads overlapping pairs of keys at the same time, so that the reads share requests. Each is a process of its own.
func (w *worker) getTogether(ctx context.Context, route Route, keys []string) error {
	for len(w.readers) < len(keys) {
		w.readers = append(w.readers, &worker{history: w.history, tally: w.tally, process: w.history.NewProcess()})
	}
	errs := make([]error, len(keys))
	var all sync.WaitGroup
	for i := range keys {
		all.Go(func() { errs[i] = w.readers[i].getMany(ctx, route, keys[i:min(i+2, len(keys))]) })
	}
	all.Wait()
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil && !Explained(err) }); i >= 0 {
		return errs[i]
	}
	return cmp.Or(errs...)
}

// hasRead records the result of a read; failed reads are not recorded.
func (w *worker) hasRead(name string, route Route, err error, operations ...check.Operation) error {
	if err != nil {
		w.tally.count(name, resultFailed)
		return err
	}
	w.tally.count(name, resultOK)
	w.record(route, operations)
	return nil
}

func (w *worker) getVersion(ctx context.Context, route Route, key string) (check.Operation, error) {
	op := check.Operation{Kind: check.Get, Key: key, Call: w.history.Now()}
	value, version, found, err := route.calls().GetVersion(ctx, key)
	op.Return = w.history.Now()
	op.Value = string(value)
	op.Found = found
	op.Version = version
	return op, w.hasRead("get-version", route, err, op)
}

// swap reads a key's version and replaces its value by a unique one.
func (w *worker) swap(ctx context.Context, route Route, key string) error {
	op, err := w.getVersion(ctx, route, key)
	if err != nil {
		return err
	}
	swap := check.Operation{Kind: check.Swap, Key: key, Found: op.Found, Expect: op.Value, Value: w.newValue()}
	call := w.history.Now()
	swap.Version, err = route.calls().CompareAndSwap(ctx, key, op.Version, []byte(swap.Value))
	if errors.Is(err, kv.ErrConflict) && !errors.Is(err, kv.ErrUnknown) {
		swap.Kind = check.Conflict
		swap.Call = call
		swap.Return = w.history.Now()
		return w.hasRead("swap", route, nil, swap)
	}
	return w.hasWritten("swap", route, call, err, []check.Operation{swap})
}

// count increments or reads a counter, and occasionally deletes it.
func (w *worker) count(ctx context.Context, route Route, key string) error {
	switch n := w.rand.IntN(10); {
	case n == 0:
		return w.delete(ctx, route, []string{key})
	case n < 4:
		return w.get(ctx, route, key)
	}
	op := check.Operation{Kind: check.Increment, Key: key, Delta: w.rand.Int64N(200) - 100}
	call := w.history.Now()
	sum, err := route.calls().Increment(ctx, key, op.Delta)
	if err == nil {
		op.Value = strconv.FormatInt(sum, 10)
	}
	return w.hasWritten("increment", route, call, err, []check.Operation{op})
}

// newValue returns a value that no worker has written before.
func (w *worker) newValue() string {
	w.written++
	return fmt.Sprintf("w%d-%06d", w.id, w.written)
}

// set writes a unique value to each key.
func (w *worker) set(ctx context.Context, route Route, keys []string) error {
	pairs := make([]kv.Pair, len(keys))
	operations := make([]check.Operation, len(keys))
	for i, key := range keys {
		value := w.newValue()
		pairs[i] = kv.Pair{Key: key, Value: []byte(value)}
		operations[i] = check.Operation{Kind: check.Set, Key: key, Value: value}
	}
	call := w.history.Now()
	if len(keys) == 1 {
		err := route.calls().Set(ctx, keys[0], pairs[0].Value)
		return w.hasWritten("set", route, call, err, operations)
	}
	err := route.calls().SetMany(ctx, pairs)
	return w.hasWritten(setManyCall, route, call, err, operations)
}

func (w *worker) delete(ctx context.Context, route Route, keys []string) error {
	operations := make([]check.Operation, len(keys))
	for i, key := range keys {
		operations[i] = check.Operation{Kind: check.Delete, Key: key}
	}
	call := w.history.Now()
	if len(keys) == 1 {
		err := route.calls().Delete(ctx, keys[0])
		return w.hasWritten("delete", route, call, err, operations)
	}
	err := route.calls().DeleteMany(ctx, keys)
	return w.hasWritten("delete-many", route, call, err, operations)
}

// hasWritten records the outcome of a write. If it is unknown, the worker continues under a
// new process number, because this process's operation never returned.
func (w *worker) hasWritten(name string, route Route, call int64, err error, operations []check.Operation) error {
	end := w.history.Now()
	happened, lost := operations[:0], false
	for i, outcome := range writeOutcomes(err, len(operations)) {
		op := operations[i]
		op.Call, op.Return = call, end
		switch outcome {
		case kv.OutcomeApplied:
		case kv.OutcomeNotApplied:
			continue
		default:
			op.Return = check.Never
			op.Why = err.Error()
			lost = true
			w.keys.unknown(op.Key)
			w.counters.unknown(op.Key)
		}
		happened = append(happened, op)
	}
	w.tally.count(name, writeResult(err, lost, len(happened)))
	w.record(route, happened)
	if lost {
		w.process = w.history.NewProcess()
	}
	return err
}

func (w *worker) record(route Route, operations []check.Operation) {
	for i := range operations {
		operations[i].Process, operations[i].Via = w.process, route.Name
	}
	w.history.Add(operations)
}

// result is how a call ended, for reports.
type result int

const (
	resultOK      result = iota
	resultFailed         // nothing was read, or nothing was applied
	resultPartly         // only some keys were applied, or read
	resultUnknown        // the outcome of one or more keys is unknown
	resultCount
)

// writeResult returns how a write ended.
func writeResult(err error, lost bool, applied int) result {
	switch {
	case err == nil:
		return resultOK
	case lost:
		return resultUnknown
	case applied > 0:
		return resultPartly
	default:
		return resultFailed
	}
}

// Tally counts calls by name and result. It is safe for concurrent use.
type Tally struct {
	mu    sync.Mutex // guards calls
	calls map[string]*[resultCount]int
}

// NewTally returns an empty tally.
func NewTally() *Tally { return &Tally{calls: make(map[string]*[resultCount]int)} }

func (t *Tally) count(name string, r result) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.calls[name] == nil {
		t.calls[name] = new([resultCount]int)
	}
	t.calls[name][r]++
}

// successes returns how many calls with a name have succeeded, and how many there were.
func (t *Tally) successes(name string) (ok, calls int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	counts := t.calls[name]
	if counts == nil {
		return 0, 0
	}
	for _, n := range counts {
		calls += n
	}
	return counts[resultOK], calls
}

// String returns a table of the counts.
func (t *Tally) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "  %-12s %8s %8s %8s %8s\n", "calls", "ok", "failed", "partly", "unknown")
	for _, name := range slices.Sorted(maps.Keys(t.calls)) {
		c := t.calls[name]
		fmt.Fprintf(&b, "  %-12s %8d %8d %8d %8d\n", name, c[resultOK], c[resultFailed], c[resultPartly], c[resultUnknown])
	}
	return b.String()
}
