package nodesim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

const (
	// The idle pairs are written once, so that long TTLs run out too. Each call changes some of the busy ones.
	idlePairs, busyPairs, changesPerCall = 64, 24, 4
	// longTTL is so long that leaders file expiry rows again, instead of holding them in memory.
	longTTL = 5 * time.Minute
	// finalTTL replaces longer TTLs at the end of a run.
	finalTTL = 3 * time.Second
	// shardTick is the resolution of a shard's time.
	shardTick = time.Millisecond
	// maxLateness is how long a pair may outlive its TTL. Each election loses the latency of a message.
	maxLateness = 2 * time.Second
)

// expiringPair is what the only writer of a key knows about it.
type expiringPair struct {
	key       string
	value     string    // empty if the pair is gone
	safeUntil time.Time // the pair must not expire earlier
	goneBy    time.Time // with a TTL, no read that begins later may find the pair
	powerCuts int64     // Cluster.powerCuts before the change
	hasTTL    bool
	mayBeGone bool // the pair may have expired before its TTL was changed
	// pending is the result of a change of unknown outcome. That may still be applied, so no other follows it.
	pending *expiringPair
}

// after returns the result of a change that was applied between two times.
func (p *expiringPair) after(change kv.Change, began, ended time.Time) *expiringPair {
	next := &expiringPair{
		key: p.key, value: string(change.Value),
		hasTTL: change.TTL > 0, safeUntil: began.Add(cmp.Or(change.TTL, kv.MaxTTL) - shardTick),
		goneBy: ended.Add(change.TTL + maxLateness),
	}
	if change.Do == kv.ChangeTTL {
		next.value, next.mayBeGone = p.value, p.mayBeMissing(ended)
	}
	return next
}

func (p *expiringPair) mayBeMissing(now time.Time) bool {
	return p.value == "" || p.mayBeGone || now.After(p.safeUntil) || p.pending != nil && p.pending.mayBeMissing(now)
}

// observe checks the result of a linearizable read, which is empty for a missing pair.
func (p *expiringPair) observe(value string, now time.Time) error {
	switch {
	case value == "" && !p.mayBeMissing(now):
		return fmt.Errorf("%s is gone %v early", p.key, p.safeUntil.Sub(now))
	case value == "":
		if p.pending != nil && p.pending.value == p.value { // a new TTL revives no pair
			p.pending.value = ""
		}
		p.value = ""
	case value == p.value:
		p.mayBeGone = false
	case p.pending != nil && value == p.pending.value:
		*p = *p.pending
	default:
		return fmt.Errorf("%s has come back with the value %q, want %q", p.key, value, p.value)
	}
	return nil
}

// checkNotLate checks a pair that a read has observed. A power cut just after an election can make a
// replica forget the time, and then the outage does not count.
func (p *expiringPair) checkNotLate(began time.Time, powerCuts int64) error {
	if p.value != "" && p.hasTTL && p.pending == nil && began.After(p.goneBy) && powerCuts == p.powerCuts {
		return fmt.Errorf("%s is served %v after its TTL", p.key, began.Sub(p.goneBy)+maxLateness)
	}
	return nil
}

// expiryCaller changes and reads pairs with TTLs, one call at a time.
type expiryCaller struct {
	c       *Cluster
	bucket  *client.Bucket
	rng     *rand.Rand
	pairs   []*expiringPair
	sets    int // makes each value unique
	stop    context.CancelFunc
	running sync.WaitGroup
	// watched has the keys that exist according to a watcher. Reads hide an expired pair, but only its removal causes an event.
	watched sync.Map
}

// UseTTLs adds a client that sets, extends and removes TTLs, and deletes their pairs. No pair may expire
// early or late, or come back, and Finish waits until all that have a TTL are gone. All shards must be serving.
func (w *Workload) UseTTLs(rng *rand.Rand) {
	ctx, stop := context.WithCancel(context.Background())
	bucket, err := w.c.NewClient(client.Config{Timeout: callTimeout}).EnsureBucket(ctx, "expiring", kv.BucketOptions{})
	w.c.Must(err)
	e := &expiryCaller{c: w.c, bucket: bucket, rng: rng, stop: stop}
	for range idlePairs {
		e.newPair()
	}
	w.c.Must(e.change(e.pairs, e.drawSet))
	go e.watch()
	e.running.Go(func() { e.run(ctx) })
	w.expiry = e
}

func (e *expiryCaller) newPair() *expiringPair {
	p := &expiringPair{key: fmt.Sprint("expiring", len(e.pairs))}
	e.pairs = append(e.pairs, p)
	return p
}

func (e *expiryCaller) run(ctx context.Context) {
	var busy [busyPairs]*expiringPair
	for wait.For(ctx, time.Duration(e.rng.Int64N(int64(callPause)))) {
		_ = e.read() // a failed read says nothing
		var chosen []*expiringPair
		for _, i := range e.rng.Perm(busyPairs)[:changesPerCall] {
			if busy[i] == nil || busy[i].pending != nil {
				busy[i] = e.newPair()
			}
			chosen = append(chosen, busy[i])
		}
		_ = e.change(chosen, e.drawChange) // the pairs have the outcomes
	}
}

// drawTTL may return 0, which removes a TTL.
func (e *expiryCaller) drawTTL() time.Duration {
	limits := []time.Duration{0, 200 * time.Millisecond, 3 * time.Second, 10 * time.Second, time.Minute, longTTL, 24 * time.Hour}
	limit := limits[e.rng.IntN(len(limits))]
	return limit - time.Duration(e.rng.Int64N(int64(limit/2)+1))
}

func (e *expiryCaller) drawSet(key string) kv.Change {
	e.sets++
	return kv.Change{Key: key, Do: kv.ChangeSet, Value: fmt.Append(nil, e.sets), TTL: e.drawTTL()}
}

func (e *expiryCaller) drawChange(key string) kv.Change {
	switch e.rng.IntN(6) {
	case 0:
		return kv.Change{Key: key, Do: kv.ChangeDelete}
	case 1, 2:
		return kv.Change{Key: key, Do: kv.ChangeTTL, TTL: e.drawTTL()}
	default:
		return e.drawSet(key)
	}
}

func (e *expiryCaller) change(pairs []*expiringPair, draw func(key string) kv.Change) error {
	var changes []kv.Change
	for _, p := range pairs {
		changes = append(changes, draw(p.key))
	}
	began, powerCuts := time.Now(), e.c.powerCuts.Load()
	err := e.bucket.ChangeMany(context.Background(), changes)
	failure, hasOutcomes := errors.AsType[*kv.BatchError](err)
	if err != nil && !hasOutcomes {
		e.c.Fatalf("a change has failed without outcomes: %v", err)
	}
	for i, p := range pairs {
		next := p.after(changes[i], began, time.Now())
		next.powerCuts = powerCuts
		switch {
		case err == nil || failure.Outcomes[i] == kv.OutcomeApplied:
			*p = *next
		case failure.Outcomes[i] == kv.OutcomeUnknown:
			next.goneBy = next.goneBy.Add(kv.MaxTTL) // it may be applied at any time
			p.pending = next
		}
	}
	return err
}

// read checks all pairs.
func (e *expiryCaller) read() error {
	var keys []string
	for _, p := range e.pairs {
		keys = append(keys, p.key)
	}
	began := time.Now()
	found, err := e.bucket.Reading(kv.Linearizable).GetMany(context.Background(), keys)
	if err != nil {
		return err
	}
	for i, p := range e.pairs {
		e.c.Must(p.observe(string(cmp.Or(found[i], new(kv.Pair)).Value), time.Now()))
		e.c.Must(p.checkNotLate(began, e.c.powerCuts.Load()))
	}
	return nil
}

// watch runs until the simulation ends.
func (e *expiryCaller) watch() {
	for event, err := range e.bucket.Watch(context.Background(), client.WatchOptions{Present: true, KeysOnly: true}) {
		e.c.Must(err)
		switch event.Kind {
		case kv.EventReset:
			e.watched.Clear()
		case kv.EventSet:
			e.watched.Store(event.Key, true)
		case kv.EventDelete:
			e.watched.Delete(event.Key)
		}
	}
}

// finish waits until only the pairs without a TTL are left, and compares the replicas. The faults
// have ended, so changes of unknown outcome are no longer on their way.
func (e *expiryCaller) finish() {
	e.stop()
	e.running.Wait()
	e.c.Await("the long TTLs are shortened", Patience, func() error {
		if err := e.read(); err != nil {
			return err
		}
		long := slices.DeleteFunc(slices.Clone(e.pairs), func(p *expiringPair) bool {
			return p.pending == nil && (!p.hasTTL || time.Until(p.safeUntil) < finalTTL)
		})
		return e.change(long, func(key string) kv.Change { return kv.Change{Key: key, Do: kv.ChangeTTL, TTL: finalTTL} })
	})
	e.c.Await("all pairs with a TTL are gone", Patience, e.checkExpired)
	e.c.Await("the replicas are compared", Patience, func() (err error) {
		for _, g := range e.c.Map().Groups {
			err = errors.Join(err, e.c.compareReplicas(&g))
		}
		return err
	})
	e.c.Notef("all pairs with a TTL are gone, after %d sets", e.sets)
}

func (e *expiryCaller) checkExpired() error {
	if err := e.read(); err != nil {
		return err
	}
	for _, p := range e.pairs {
		exists := p.value != ""
		if exists && p.hasTTL {
			return fmt.Errorf("%s still exists %v after its TTL", p.key, time.Since(p.safeUntil))
		}
		if _, watched := e.watched.Load(p.key); watched != exists {
			return fmt.Errorf("a read and a watcher disagree on whether %s exists: got %t and %t", p.key, exists, watched)
		}
	}
	return nil
}
