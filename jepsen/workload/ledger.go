package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

const (
	// ledgerBatch is the number of keys in a call: enough to reach every shard.
	ledgerBatch = 50
	// ledgerRounds is how often each key is written before a writer uses fresh
	// ones. More than once, to detect old values and not only missing ones.
	ledgerRounds = 3
	// ledgerCall is the timeout of a call: a write to a killed node only ends with
	// its timeout.
	ledgerCall = 2 * time.Second
)

// Ledger records the outcomes of writes to keys that each have a single writer. It can
// check many more keys than a checker of histories. It is safe for concurrent use.
type Ledger struct {
	mu           sync.Mutex // guards the fields below
	accounts     map[string]account
	acknowledged int // number of acknowledged writes of keys
}

// account holds the values that a key may have.
type account struct {
	acknowledged string   // the newest acknowledged value; "" if there is none
	maybe        []string // values of writes of unknown outcome: each may be applied at any time
}

// NewLedger returns an empty ledger.
func NewLedger() *Ledger { return &Ledger{accounts: make(map[string]account)} }

// Acknowledged returns how many writes of keys have been acknowledged.
func (l *Ledger) Acknowledged() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acknowledged
}

// Write writes batches through a bucket until running ends or ctx ends. With a pace, it
// starts one at each multiple of it. Every call of Write needs another name. It returns an error
// if a write fails for another reason than a fault.
func (l *Ledger) Write(ctx, running context.Context, bucket registers, name string, pace time.Duration) error {
	for n := 0; running.Err() == nil; n++ {
		pairs := make([]kv.Pair, ledgerBatch)
		for round := range ledgerRounds {
			for i := range pairs {
				pairs[i] = kv.Pair{Key: fmt.Sprintf("%s-%d-%d", name, n, i), Value: fmt.Appendf(nil, "%s-%d-%d-%d", name, n, i, round)}
			}
			err := l.write(ctx, bucket, pairs)
			switch {
			case ctx.Err() != nil:
				return nil
			case err != nil && !Explained(err):
				return fmt.Errorf("writer %s: %w", name, err)
			}
			if pace > 0 {
				awaitMultiple(running, stretched(running, pace))
			}
			if err != nil {
				break // a key with an unknown write is never written again: only that one may come late
			}
		}
	}
	return nil
}

// write makes one call and records its outcome.
func (l *Ledger) write(ctx context.Context, bucket registers, pairs []kv.Pair) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerCall)
	defer cancel()
	err := bucket.SetMany(ctx, pairs)
	l.note(pairs, writeOutcomes(err, len(pairs)))
	return err
}

// note records the outcomes of a batch.
func (l *Ledger) note(pairs []kv.Pair, outcomes []kv.Outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range pairs {
		if outcomes[i] == kv.OutcomeNotApplied {
			continue
		}
		a := l.accounts[pairs[i].Key]
		if outcomes[i] == kv.OutcomeApplied {
			a.acknowledged = string(pairs[i].Value)
			l.acknowledged++
		} else {
			a.maybe = append(a.maybe, string(pairs[i].Value))
		}
		l.accounts[pairs[i].Key] = a
	}
}

// noteAll records the same outcome for all pairs. Unlike note, it also makes Audit read keys whose
// only write was not applied.
func (l *Ledger) noteAll(outcome kv.Outcome, pairs ...kv.Pair) {
	l.note(pairs, slices.Repeat([]kv.Outcome{outcome}, len(pairs)))
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range pairs {
		if _, known := l.accounts[p.Key]; !known {
			l.accounts[p.Key] = account{}
		}
	}
}

// Audit reads every key through a bucket and returns the number of keys. No writer
// may be running. Its error names keys that have neither their acknowledged value nor
// a later one of unknown outcome.
func (l *Ledger) Audit(ctx context.Context, bucket *client.Bucket) (keys int, err error) {
	const page = 1000
	l.mu.Lock()
	defer l.mu.Unlock()
	for names := range slices.Chunk(slices.Sorted(maps.Keys(l.accounts)), page) {
		pairs, err := bucket.GetMany(ctx, names)
		if err != nil {
			return keys, fmt.Errorf("audit: read %d keys: %w", len(names), err)
		}
		if err := l.compare(names, pairs); err != nil {
			return keys, err
		}
		keys += len(names)
	}
	return keys, nil
}

// compare checks one page. l.mu must be held.
func (l *Ledger) compare(names []string, pairs []*kv.Pair) error {
	const maxNamed = 10 // a lost shard loses thousands
	var wrong []error
	for i, name := range names {
		found := ""
		if pairs[i] != nil {
			found = string(pairs[i].Value)
		}
		a := l.accounts[name] // no value is empty: "" stands for none
		if found != a.acknowledged && !slices.Contains(a.maybe, found) && len(wrong) < maxNamed {
			wrong = append(wrong, fmt.Errorf("key %s has value %q, want the acknowledged %q or one of unknown outcome %q",
				name, found, a.acknowledged, a.maybe))
		}
	}
	return errors.Join(wrong...)
}
