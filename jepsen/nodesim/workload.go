package nodesim

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

const (
	// The constant pairs are written once, so that every read must find them, at any level.
	constantPairs, constantBytes = 256, 1 << 10
	// registers is the number of keys that the callers compete for.
	registers = 12
	callers   = 3
	// callPause is the longest pause between two calls of a caller.
	callPause = 1500 * time.Millisecond
	// callTimeout outlasts an election.
	callTimeout = 4 * time.Second
)

// Workload has clients that read and write in the background, and checks what they see. It also compares the
// recovery from each fault with the promised bound.
type Workload struct {
	c         *Cluster
	bucket    *client.Bucket
	constants map[string][]byte
	keys      []string // the keys of constants
	history   *check.History
	expiry    *expiryCaller   // nil without UseTTLs
	active    context.Context // ends with Finish
	stop      context.CancelFunc
	running   sync.WaitGroup
}

// StartWorkload fills a bucket and starts the clients. All shards must be serving.
func (c *Cluster) StartWorkload(seed uint64) *Workload {
	ctx, stop := context.WithCancel(context.Background())
	bucket, err := c.Admin.EnsureBucket(ctx, "workload", kv.BucketOptions{})
	c.Must(err)
	w := &Workload{c: c, bucket: bucket, constants: make(map[string][]byte), history: check.NewHistory(), active: ctx, stop: stop}
	var pairs []kv.Pair
	noise := rand.NewChaCha8([32]byte{})
	for i := range constantPairs {
		p := kv.Pair{Key: fmt.Sprint("constant", i), Value: make([]byte, constantBytes)}
		_, _ = noise.Read(p.Value) // it never fails
		w.constants[p.Key] = p.Value
		w.keys, pairs = append(w.keys, p.Key), append(pairs, p)
	}
	c.Must(bucket.SetMany(ctx, pairs))
	time.Sleep(time.Second) // followers learn of the commit later, and may rightly lack the pairs until then
	for i := range uint64(callers) {
		own, err := c.NewClient(client.Config{Through: i == 0, Timeout: callTimeout}).Bucket(ctx, bucket.Name())
		c.Must(err)
		caller := &caller{Workload: w, own: own, rng: rand.New(rand.NewPCG(seed, i)), process: w.history.NewProcess()}
		w.running.Go(func() { caller.run(ctx) })
	}
	for i, n := range c.Nodes() {
		w.running.Go(func() { w.readStale(ctx, n, rand.New(rand.NewPCG(seed, uint64(callers+i)))) })
	}

	probing, err := c.NewClient(client.Config{}).Bucket(ctx, bucket.Name())
	c.Must(err)
	c.Must(probing.SetMany(ctx, probePairs(probeKeys))) // so that it knows the leaders
	w.running.Go(func() { c.checkRecoveries(ctx, probing) })
	return w
}

// readStale reads on one node, as its gateways do. Such reads prefer the node's own replicas, however new.
func (w *Workload) readStale(ctx context.Context, n *Node, rng *rand.Rand) {
	_, bucket := w.bucket.ID()
	for wait.For(ctx, time.Duration(rng.Int64N(int64(callPause)))) {
		if node := n.Running(); node != nil {
			keys := w.someConstants(rng)
			call, cancel := context.WithTimeout(ctx, time.Second)
			pairs, err := node.Coordinator().Reading(kv.Stale, nil).GetMany(call, bucket, keys)
			cancel()
			if err == nil && n.Running() == node {
				w.checkConstants("a stale read on "+n.Name, keys, pairs)
			}
		}
	}
}

func (w *Workload) someConstants(rng *rand.Rand) []string {
	const batch = 4
	return w.keys[rng.IntN(len(w.keys)-batch):][:batch]
}

func (w *Workload) checkConstants(read string, keys []string, pairs []*kv.Pair) {
	for i, key := range keys {
		if pairs[i] == nil || !bytes.Equal(pairs[i].Value, w.constants[key]) {
			_, bucket := w.bucket.ID()
			w.c.Notef("%s returns a wrong answer", read)
			w.c.Fatalf("%s lacks the value of %s, in shard %d (found: %t)", read, key, w.c.Map().ShardOfKey(bucket, key), pairs[i] != nil)
		}
	}
}

// Serving returns nil if every shard, including the meta group, serves a write and a linearizable read.
func (w *Workload) Serving() error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if err := w.bucket.SetMany(ctx, probePairs(constantPairs)); err != nil {
		return err
	}
	pairs, err := w.bucket.GetMany(ctx, w.keys)
	if err != nil {
		return err
	}
	w.checkConstants("a linearizable read", w.keys, pairs)
	_, err = w.c.Admin.ListBuckets(ctx)
	return err
}

// AwaitServing waits until Serving returns nil.
func (w *Workload) AwaitServing() {
	w.c.Await("all shards serve", Patience, w.Serving)
	w.c.Notef("all shards serve")
}

// FillJournals overwrites a few values until the nodes flush their stores and truncate their journals.
// Replicas that miss this need snapshots. It gives up at the first error.
func (w *Workload) FillJournals() error {
	const values, valueBytes = 32, 16 << 10
	w.c.Notef("a burst of writes begins")
	var pairs []kv.Pair
	for i := range values {
		pairs = append(pairs, kv.Pair{Key: fmt.Sprint("filler", i), Value: make([]byte, valueBytes)})
	}
	for range cluster.MinJournalBytes/(values*valueBytes) + 2 {
		if err := w.bucket.SetMany(context.Background(), pairs); err != nil {
			return err
		}
	}
	return nil
}

// Import writes so many MiB of pairs that cannot be compressed, under keys with a prefix. A node that
// misses less than the shards hold needs no snapshot. It gives up at the first error.
func (w *Workload) Import(prefix string, mib int) error {
	const values, valueBytes = 32, 16 << 10
	w.c.Notef("an import of %d MiB begins", mib)
	noise := rand.NewChaCha8(sha256.Sum256([]byte(prefix)))
	for batch := range mib << 20 / (values * valueBytes) {
		var pairs []kv.Pair
		for i := range values {
			p := kv.Pair{Key: fmt.Sprint(prefix, batch*values+i), Value: make([]byte, valueBytes)}
			_, _ = noise.Read(p.Value) // it never fails
			pairs = append(pairs, p)
		}
		if err := w.bucket.SetMany(context.Background(), pairs); err != nil {
			return err
		}
	}
	return nil
}

// Finish stops the clients, reads every key again, and checks that the history is linearizable.
// After UseTTLs, all members must be running.
func (w *Workload) Finish() {
	w.stop()
	w.running.Wait()
	w.AwaitServing()
	if w.expiry != nil {
		w.expiry.finish()
	}
	var keys []string
	for _, op := range w.history.Operations() {
		keys = append(keys, op.Key)
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	last := &caller{Workload: w, own: w.bucket, process: w.history.NewProcess()}
	w.c.Await("all keys are read", Patience, func() error { return last.get(kv.Linearizable, keys) })

	operations := withoutUnseenSets(w.history.Operations())
	verdict := check.Linearizable(operations)
	if err := verdict.Err(); err != nil {
		_, unsaved := check.SaveBroken(filepath.Dir(w.c.log.Name()), operations, verdict.Broken)
		w.c.Fatalf("%v", errors.Join(err, unsaved))
	}
	w.c.Notef("%d operations are linearizable", len(operations))
}

// withoutUnseenSets removes the sets of unknown outcome whose values nobody has read. They may have
// happened last, so they change no verdict, but each doubles the search.
func withoutUnseenSets(operations []check.Operation) []check.Operation {
	seen := make(map[[2]string]bool)
	for _, op := range operations {
		if op.Kind == check.Get {
			seen[[2]string{op.Key, op.Value}] = true
		}
	}
	return slices.DeleteFunc(operations, func(op check.Operation) bool {
		return op.Kind == check.Set && op.Return == check.Never && !seen[[2]string{op.Key, op.Value}]
	})
}

// caller makes one call at a time, and records it.
type caller struct {
	*Workload
	own     *client.Bucket
	rng     *rand.Rand
	process int // its number in the history, which changes after an unknown outcome
}

func (c *caller) run(ctx context.Context) {
	levels := []kv.Level{kv.Linearizable, kv.Leader, kv.Lease}
	for wait.For(ctx, time.Duration(c.rng.Int64N(int64(callPause)))) {
		var keys []string
		for _, i := range c.rng.Perm(registers)[:3] {
			keys = append(keys, fmt.Sprint("register", i))
		}
		switch c.rng.IntN(10) {
		case 0, 1, 2:
			c.set(keys)
		case 3:
			op := check.Operation{Call: c.history.Now(), Kind: check.Delete, Key: keys[0]}
			c.recordWrite(c.own.Delete(context.Background(), op.Key), op)
		case 4:
			c.increment()
		case 5:
			keys = c.someConstants(c.rng)
			if pairs, err := c.own.Reading(kv.Stale).GetMany(ctx, keys); err == nil {
				c.checkConstants("a client's stale read", keys, pairs)
			}
		case 6:
			c.getTogether(levels[c.rng.IntN(len(levels))], keys)
		default:
			_ = c.get(levels[c.rng.IntN(len(levels))], keys) // a failed read says nothing
		}
	}
}

// getTogether makes several reads at the same time, so that they share requests. Each is a process of its own.
func (c *caller) getTogether(level kv.Level, keys []string) {
	var all sync.WaitGroup
	for i := range 2 * len(keys) {
		reader := &caller{Workload: c.Workload, own: c.own, process: c.history.NewProcess()}
		all.Go(func() { _ = reader.get(level, keys[i%len(keys):]) })
	}
	all.Wait()
}

func (c *caller) get(level kv.Level, keys []string) error {
	began := c.history.Now()
	pairs, err := c.own.Reading(level).GetMany(context.Background(), keys)
	if err != nil {
		return err
	}
	var ops []check.Operation
	for i, p := range pairs {
		op := check.Operation{Call: began, Return: c.history.Now(), Process: c.process, Via: level.String(), Kind: check.Get, Key: keys[i]}
		if p != nil {
			op.Value, op.Found = string(p.Value), true
		}
		ops = append(ops, op)
	}
	c.history.Add(ops)
	return nil
}

func (c *caller) set(keys []string) {
	value := fmt.Sprintf("%d@%d", c.process, c.history.Now())
	var pairs []kv.Pair
	var ops []check.Operation
	for _, key := range keys {
		pairs = append(pairs, kv.Pair{Key: key, Value: []byte(value)})
		ops = append(ops, check.Operation{Call: c.history.Now(), Kind: check.Set, Key: key, Value: value})
	}
	c.recordWrite(c.own.SetMany(context.Background(), pairs), ops...)
}

// increment would reveal a write that is applied twice.
func (c *caller) increment() {
	op := check.Operation{Call: c.history.Now(), Kind: check.Increment, Key: fmt.Sprint("counter", c.process), Delta: 1}
	sum, err := c.own.Increment(context.Background(), op.Key, op.Delta)
	if err == nil {
		op.Value = strconv.FormatInt(sum, 10)
	}
	c.recordWrite(err, op)
}

// recordWrite records the operations of a write that may have been applied.
func (c *caller) recordWrite(err error, ops ...check.Operation) {
	failure, hasOutcomes := errors.AsType[*kv.BatchError](err)
	if err != nil && !hasOutcomes {
		c.c.Fatalf("a write has failed without outcomes: %v", err)
	}
	var possible []check.Operation
	for i, op := range ops {
		op.Process, op.Return = c.process, c.history.Now()
		if err != nil && failure.Outcomes[i] == kv.OutcomeUnknown {
			op.Return, op.Why = check.Never, err.Error()
		}
		if err == nil || failure.Outcomes[i] != kv.OutcomeNotApplied {
			possible = append(possible, op)
		}
	}
	c.history.Add(possible)
	if errors.Is(err, kv.ErrUnknown) {
		c.process = c.history.NewProcess()
	}
}
