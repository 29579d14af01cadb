package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

const (
	steadyCallers = 4
	// SteadyBatch is the number of keys in a call.
	SteadyBatch = 100
	// SteadyValue is the size of a value in bytes.
	SteadyValue = 256
	// steadyBatches is how many batches of keys a caller writes before it overwrites them.
	steadyBatches = 100
	// steadyReads is the number of get-many calls for each set-many.
	steadyReads = 4
)

// Steady makes set-many and get-many calls at a fixed rate. Unlike a Task, it tolerates no failure.
type Steady struct {
	Bucket  *client.Bucket
	Pace    int // set-many calls per second
	History *check.History
	Ledger  *Ledger

	mu     sync.Mutex // guards failed
	failed []error
}

// Run makes calls until running ends. A caller that is late skips its turn, so that stalls show in the throughput.
func (l *Steady) Run(ctx, running context.Context) {
	pause := time.Second * steadyCallers / time.Duration(l.Pace*(1+steadyReads))
	var callers sync.WaitGroup
	for id := range steadyCallers {
		callers.Go(func() {
			wait.For(running, pause*time.Duration(id)/steadyCallers)
			tick := time.NewTicker(max(1, pause))
			defer tick.Stop()
			random := rand.New(rand.NewPCG(uint64(id), 0))
			for n := 0; running.Err() == nil; n++ {
				if written := n / (1 + steadyReads); n%(1+steadyReads) == 0 {
					l.write(ctx, steadyKeys(id, written%steadyBatches), written)
				} else {
					l.read(ctx, steadyKeys(id, random.IntN(min(written+1, steadyBatches))))
				}
				<-tick.C
			}
		})
	}
	callers.Wait()
}

func steadyKeys(caller, batch int) []string {
	keys := make([]string, SteadyBatch)
	for i := range keys {
		keys[i] = fmt.Sprintf("%d-%d-%d", caller, batch, i)
	}
	return keys
}

// write sets keys to values that they have not had before.
func (l *Steady) write(ctx context.Context, keys []string, round int) {
	pairs := make([]kv.Pair, len(keys))
	for i, key := range keys {
		pairs[i] = kv.Pair{Key: key, Value: fmt.Appendf(nil, "%*s", SteadyValue, fmt.Sprint(key, "-", round))}
	}
	op := check.Operation{Kind: check.Set, Call: l.History.Now()}
	err := l.Bucket.SetMany(ctx, pairs)
	op.Return = l.History.Now()
	l.Ledger.note(pairs, writeOutcomes(err, len(pairs)))
	l.record(op, err)
}

// read checks that keys have the values that their caller wrote last.
func (l *Steady) read(ctx context.Context, keys []string) {
	op := check.Operation{Kind: check.Get, Call: l.History.Now()}
	pairs, err := l.Bucket.GetMany(ctx, keys)
	op.Return = l.History.Now()
	if err == nil {
		l.Ledger.mu.Lock()
		err = l.Ledger.compare(keys, pairs)
		l.Ledger.mu.Unlock()
	}
	l.record(op, err)
}

func (l *Steady) record(op check.Operation, err error) {
	if err == nil {
		l.History.Add([]check.Operation{op})
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed = append(l.failed, fmt.Errorf("at %v: %w", time.Duration(op.Call).Round(time.Millisecond), err))
}

// Err returns an error if calls have failed or returned wrong values.
func (l *Steady) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.failed) == 0 {
		return nil
	}
	return fmt.Errorf("%d calls failed, the first %w", len(l.failed), l.failed[0])
}
