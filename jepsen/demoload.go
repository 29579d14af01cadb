//go:build unix

package jepsen

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	demoCallers = 4
	// demoBatch is the number of keys in a call, and demoValue the size of a value in bytes.
	demoBatch, demoValue = 100, 256
	// demoBatches is how many batches of keys a caller writes before it overwrites them.
	demoBatches = 100
	// demoReads is the number of get-many calls for each set-many.
	demoReads = 4
)

// steadyLoad makes set-many and get-many calls at a fixed rate. Unlike a Task, it tolerates no failure.
type steadyLoad struct {
	bucket  *client.Bucket
	pace    int // set-many calls per second
	history *History
	ledger  *Ledger

	mu     sync.Mutex // guards failed
	failed []error
}

// run makes calls until running ends. A caller that is late skips its turn, so that stalls show in the throughput.
func (l *steadyLoad) run(ctx, running context.Context) {
	pause := time.Second * demoCallers / time.Duration(l.pace*(1+demoReads))
	var callers sync.WaitGroup
	for id := range demoCallers {
		callers.Go(func() {
			wait.For(running, pause*time.Duration(id)/demoCallers)
			tick := time.NewTicker(max(1, pause))
			defer tick.Stop()
			random := rand.New(rand.NewPCG(uint64(id), 0))
			for n := 0; running.Err() == nil; n++ {
				if written := n / (1 + demoReads); n%(1+demoReads) == 0 {
					l.write(ctx, demoKeys(id, written%demoBatches), written)
				} else {
					l.read(ctx, demoKeys(id, random.IntN(min(written+1, demoBatches))))
				}
				<-tick.C
			}
		})
	}
	callers.Wait()
}

func demoKeys(caller, batch int) []string {
	keys := make([]string, demoBatch)
	for i := range keys {
		keys[i] = fmt.Sprintf("%d-%d-%d", caller, batch, i)
	}
	return keys
}

// write sets keys to values that they have not had before.
func (l *steadyLoad) write(ctx context.Context, keys []string, round int) {
	pairs := make([]kv.Pair, len(keys))
	for i, key := range keys {
		pairs[i] = kv.Pair{Key: key, Value: fmt.Appendf(nil, "%*s", demoValue, fmt.Sprint(key, "-", round))}
	}
	op := Operation{Kind: Set, Call: l.history.Now()}
	err := l.bucket.SetMany(ctx, pairs)
	op.Return = l.history.Now()
	l.ledger.note(pairs, Outcomes(err, len(pairs)))
	l.record(op, err)
}

// read checks that keys have the values that their caller wrote last.
func (l *steadyLoad) read(ctx context.Context, keys []string) {
	op := Operation{Kind: Get, Call: l.history.Now()}
	pairs, err := l.bucket.GetMany(ctx, keys)
	op.Return = l.history.Now()
	if err == nil {
		l.ledger.mu.Lock()
		err = l.ledger.compare(keys, pairs)
		l.ledger.mu.Unlock()
	}
	l.record(op, err)
}

func (l *steadyLoad) record(op Operation, err error) {
	if err == nil {
		l.history.Add([]Operation{op})
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed = append(l.failed, fmt.Errorf("at %v: %w", time.Duration(op.Call).Round(time.Millisecond), err))
}

// err returns an error if calls have failed or returned wrong values.
func (l *steadyLoad) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.failed) == 0 {
		return nil
	}
	return fmt.Errorf("%d calls failed, the first %w", len(l.failed), l.failed[0])
}
