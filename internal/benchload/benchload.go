package benchload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/kv"
)

// Store is a store to measure. GetMany returns pairs in the order of keys, nil for missing
// ones.
type Store interface {
	GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error)
	SetMany(ctx context.Context, pairs []kv.Pair) error
	DeleteMany(ctx context.Context, keys []string) error
}

// AllOps are the operations in the order of measurement: deletions last, so that reads find their
// keys. In mixed, one call in ten is set-many, and in half one in two; the others are get-many.
var AllOps = []string{"set-many", "get-many", "set", "get", "mixed", "half", "delete-many"}

// Ops are the operations that are measured by default.
var Ops = []string{"set-many", "get-many", "set", "get", "mixed", "delete-many"}

// callsPerWrite says how many calls of a mixed operation there are for each set-many.
var callsPerWrite = map[string]int{"mixed": 10, "half": 2}

// Load holds the parameters of a benchmark.
type Load struct {
	Store     Store
	Batch     int           // keys in a call, except for set and get
	ValueSize int           // bytes of a value
	Keys      int           // size of the key space
	KeySize   int           // bytes to which shorter keys are padded with zeros
	Callers   int           // calls in flight
	Duration  time.Duration // how long each operation is measured
	MinKeys   int64         // a measurement outlasts Duration until it has handled this many keys or a call fails
	Timeout   time.Duration // time limit for one call; 0: none
	Zipf      *Zipf         // distribution of the keys that are read and written; nil: uniform
	// DeleteOnce ends a measurement of delete-many early when no keys are left.
	DeleteOnce bool
	// Try makes a call of Fill, Restore or Clean and may retry it; nil: no retries.
	Try func(ctx context.Context, call func(context.Context) error) error

	deletions order        // the order in which delete-many takes keys
	deleted   atomic.Int64 // how many keys delete-many has taken since the key space was complete
}

// Check returns an error for the first parameter that is out of range.
func (l *Load) Check(limits kv.Limits) error {
	for _, f := range []struct {
		name          string
		got, min, max int
	}{
		{"batch", l.Batch, 1, limits.BatchKeys},
		{"value-size", l.ValueSize, 0, limits.ValueBytes},
		{"keys", l.Keys, 1, 1 << 30},
		{"callers", l.Callers, 1, 1 << 12},
	} {
		if f.got < f.min || f.got > f.max {
			return fmt.Errorf("--%s %d, want %d to %d", f.name, f.got, f.min, f.max)
		}
	}
	if l.Batch*l.ValueSize > limits.BatchBytes/2 {
		return fmt.Errorf("--batch %d of --value-size %d is %d bytes, want at most %d", l.Batch, l.ValueSize, l.Batch*l.ValueSize, limits.BatchBytes/2)
	}
	if l.Duration <= 0 {
		return fmt.Errorf("--duration %v, want more than 0", l.Duration)
	}
	return nil
}

// CheckOps returns an error for the first unknown operation.
func CheckOps(ops []string) error {
	for _, op := range ops {
		if !slices.Contains(AllOps, op) {
			return fmt.Errorf("--ops %q, want some of %s", op, strings.Join(AllOps, ","))
		}
	}
	return nil
}

// Result holds the measurements of one operation.
type Result struct {
	Op          string  `json:"op"`
	Calls       int64   `json:"calls"`
	Keys        int64   `json:"keys"`
	Errors      int64   `json:"errors"`
	FirstError  string  `json:"first_error,omitempty"`
	Seconds     float64 `json:"seconds"`
	KeysPerSec  float64 `json:"keys_per_second"`
	CallsPerSec float64 `json:"calls_per_second"`
	P50         float64 `json:"p50_ms"`
	P99         float64 `json:"p99_ms"`
	P999        float64 `json:"p999_ms"`
}

// Seen is the progress of a measurement; it can be read concurrently.
type Seen struct {
	Calls, Keys, Errors atomic.Int64
}

// Fill writes every key, in batches by several callers in parallel, and counts them.
func (l *Load) Fill(ctx context.Context, seen *Seen) error {
	l.deleted.Store(0)
	return l.sweep(ctx, seen, newOrder(l.Keys, fillStep), l.Keys, l.write)
}

// Grow extends the key space to a number of keys, and writes the new ones as Fill does.
func (l *Load) Grow(ctx context.Context, keys int) error {
	if keys <= l.Keys {
		return nil
	}
	added := newOrder(keys-l.Keys, fillStep)
	added.first, l.Keys = int64(l.Keys), keys
	return l.sweep(ctx, new(Seen), added, int(added.size), l.write)
}

// Restore writes the keys that delete-many has deleted, so that the key space is complete again.
func (l *Load) Restore(ctx context.Context, seen *Seen) error {
	return l.sweep(ctx, seen, l.deletions, int(min(l.deleted.Swap(0), int64(l.Keys))), l.write)
}

// Clean deletes every key, in batches as Fill does.
func (l *Load) Clean(ctx context.Context, seen *Seen) error {
	return l.sweep(ctx, seen, newOrder(l.Keys, deleteStep), l.Keys, l.Store.DeleteMany)
}

func (l *Load) write(ctx context.Context, keys []string) error {
	return l.Store.SetMany(ctx, l.pairs(keys))
}

// Measure makes calls of one operation for Duration. Failed calls, and reads of missing
// keys, are counted separately and not included in latencies.
func (l *Load) Measure(ctx context.Context, op string, seen *Seen) Result {
	if l.deleted.Load() == 0 {
		l.deletions = newOrder(l.Keys, deleteStep)
	}
	each := make([]histogram, l.Callers)
	var first atomic.Pointer[string]
	start := time.Now()
	var all sync.WaitGroup
	for i := range each {
		all.Go(func() {
			random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
			for ctx.Err() == nil && (time.Since(start) < l.Duration || seen.Keys.Load() < l.MinKeys && first.Load() == nil) {
				begun := time.Now()
				keys := l.draw(op, random)
				if len(keys) == 0 {
					return
				}
				if err := l.call(ctx, op, keys, random); err != nil {
					seen.Errors.Add(1)
					first.CompareAndSwap(nil, new(err.Error()))
					continue
				}
				each[i].add(time.Since(begun))
				seen.Calls.Add(1)
				seen.Keys.Add(int64(len(keys)))
			}
		})
	}
	all.Wait()
	took := time.Since(start)
	sum := &each[0]
	for i := range each[1:] {
		sum.merge(&each[1+i])
	}
	r := Result{
		Op: op, Calls: seen.Calls.Load(), Keys: seen.Keys.Load(), Errors: seen.Errors.Load(), Seconds: took.Seconds(),
		P50: milliseconds(sum.quantile(0.5)), P99: milliseconds(sum.quantile(0.99)), P999: milliseconds(sum.quantile(0.999)),
	}
	if took > 0 {
		r.KeysPerSec, r.CallsPerSec = float64(r.Keys)/took.Seconds(), float64(r.Calls)/took.Seconds()
	}
	if text := first.Load(); text != nil {
		r.FirstError = *text
	}
	return r
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// draw returns the keys for the next call; none if DeleteOnce ends the measurement.
func (l *Load) draw(op string, random *rand.Rand) []string {
	size := l.Batch
	switch op {
	case "set", "get":
		size = 1
	case "delete-many":
		first := l.deleted.Add(int64(size)) - int64(size)
		if l.DeleteOnce {
			size = int(max(0, min(int64(size), int64(l.Keys)-first)))
		}
		return l.keys(size, func(i int) int { return l.deletions.at(first + int64(i)) })
	}
	if l.Zipf != nil {
		return l.keys(size, func(int) int { return l.Zipf.draw(random) })
	}
	return l.keys(size, func(int) int { return random.IntN(l.Keys) })
}

// Call makes one call of an operation other than delete-many, with random keys.
func (l *Load) Call(ctx context.Context, op string) error {
	random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	return l.call(ctx, op, l.draw(op, random), random)
}

// call makes one call.
func (l *Load) call(ctx context.Context, op string, keys []string, random *rand.Rand) error {
	if calls, mixed := callsPerWrite[op]; mixed {
		op = "get-many"
		if random.IntN(calls) == 0 {
			op = "set-many"
		}
	}
	ctx, done := l.limited(ctx)
	defer done()
	switch op {
	case "get", "get-many":
		got, err := l.Store.GetMany(ctx, keys)
		if err != nil {
			return err
		}
		return l.checkPairs(got, keys)
	case "delete-many":
		return l.Store.DeleteMany(ctx, keys)
	default:
		return l.write(ctx, keys)
	}
}

func (l *Load) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if l.Timeout == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, l.Timeout)
}

// checkPairs returns an error unless every key has a value of the size written.
func (l *Load) checkPairs(got []*kv.Pair, keys []string) error {
	if len(got) != len(keys) {
		return fmt.Errorf("got %d answers to %d keys", len(got), len(keys))
	}
	for i, p := range got {
		if p == nil {
			return fmt.Errorf("key %s is missing, want a value of %d bytes", keys[i], l.ValueSize)
		}
		if len(p.Value) != l.ValueSize {
			return fmt.Errorf("key %s: got a value of %d bytes, want %d", keys[i], len(p.Value), l.ValueSize)
		}
	}
	return nil
}

// sweep calls do for the first count keys of an order, in batches.
func (l *Load) sweep(ctx context.Context, seen *Seen, o order, count int, do func(context.Context, []string) error) error {
	g, going := errgroup.WithContext(ctx)
	g.SetLimit(l.Callers)
	for first := 0; first < count && going.Err() == nil; first += l.Batch {
		g.Go(func() error {
			keys := l.keys(min(l.Batch, count-first), func(i int) int { return o.at(int64(first + i)) })
			err := l.try(going, func(ctx context.Context) error { return do(ctx, keys) })
			seen.Keys.Add(int64(len(keys)))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

func (l *Load) try(ctx context.Context, call func(context.Context) error) error {
	if l.Try != nil {
		return l.Try(ctx, call)
	}
	ctx, done := l.limited(ctx)
	defer done()
	return call(ctx)
}
