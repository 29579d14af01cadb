package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
)

// Expiry has callers set pairs with a TTL, prolong some, and read them through any node. No pair may expire
// early or late, none may be seen again after it has expired, and none may be left in the end.
type Expiry struct {
	Access
	Callers int

	pairs, reads, expired atomic.Int64

	mu   sync.Mutex
	late []latePair
}

// latePair is a pair that a read has found after its TTL.
type latePair struct {
	key           string
	written, seen time.Time
	by            time.Duration
}

const (
	// shortestTTL and longestTTL bound the TTLs: shorter and longer than an election.
	shortestTTL, longestTTL = 200 * time.Millisecond, 6 * time.Second
	// expiryPace is how often a caller reads a pair.
	expiryPace = 40 * time.Millisecond
	// maxLateness is how long a pair may outlive its TTL. Each election loses the latency of a message.
	maxLateness = 2 * time.Second
	// overdue is how long a caller waits for an overdue expiry.
	overdue = 10 * time.Second
)

// Run sets pairs and watches them until running ends.
func (e *Expiry) Run(ctx, running context.Context) (err error) {
	// The callers share a client for each route: reconnecting as often as they change routes would overload the machine.
	var routes []Route
	for node := testbed.AnyNode; node < e.Nodes; node++ {
		one, route, failed := e.Dial.Route(ctx, node, e.Bucket)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, one.Close()) }()
		routes = append(routes, route)
	}
	return e.each(ctx, e.Callers, func(ctx context.Context, c *caller, i int) error {
		for n := 0; running.Err() == nil && ctx.Err() == nil; n++ {
			p := &shortPair{e: e, c: c, routes: routes, key: fmt.Sprintf("e%d-%d", i, n)}
			if err := p.watch(ctx, running); err != nil {
				return fmt.Errorf("expiry of %s via %s: %w", p.key, c.route.Name, err)
			}
		}
		return nil
	})
}

// shortPair is a pair that expires.
type shortPair struct {
	e        *Expiry
	c        *caller
	routes   []Route
	key      string
	earliest time.Time // the pair must exist until then
	written  time.Time
	latest   time.Time // the pair's TTL ends by then
	missing  int       // reads that did not find it
}

// seenGone is how often a pair is read again after it has expired.
const seenGone = 3

func (p *shortPair) watch(ctx, running context.Context) error {
	ttl := shortestTTL + time.Duration(p.c.rand.Int64N(int64(longestTTL-shortestTTL)))
	if known, err := p.set(ctx, ttl); err != nil || !known {
		return err
	}
	prolong := time.Now().Add(time.Duration(p.c.rand.Int64N(int64(2 * ttl)))) // ignored if the pair has expired by then
	for p.missing < seenGone && running.Err() == nil && ctx.Err() == nil && time.Since(p.latest) < overdue {
		wait.For(running, expiryPace)
		if time.Now().After(prolong) && p.missing == 0 {
			if known, err := p.set(ctx, ttl); err != nil || !known {
				return err
			}
			prolong = time.Now().Add(time.Hour)
			continue
		}
		if err := p.read(ctx); err != nil {
			return err
		}
	}
	return nil
}

// call makes a call through any node; known is false if it failed because of a fault.
func (p *shortPair) call(ctx context.Context, f func(context.Context, *client.Bucket) error) (known bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, longestCall)
	defer cancel()
	p.c.route = p.routes[p.c.rand.IntN(len(p.routes))]
	err = f(ctx, p.c.route.Bucket)
	if tolerated(err) {
		return false, nil
	}
	return err == nil, err
}

// set sets the pair with a TTL. If the outcome is unknown, the pair is no longer checked: the write may take
// effect later.
func (p *shortPair) set(ctx context.Context, ttl time.Duration) (known bool, err error) {
	began := time.Now()
	known, err = p.call(ctx, func(ctx context.Context, b *client.Bucket) error {
		return b.Expiring(ttl).Set(ctx, p.key, []byte(ttl.String()))
	})
	if known {
		p.earliest = began.Add(ttl * 1024 / (1024 + testbed.MaxClockDrift)) // by the fastest clock of a node
		p.written, p.latest = began, time.Now().Add(ttl)
		p.e.pairs.Add(1)
	}
	return known, err
}

var (
	errEarly      = errors.New("it expired early")
	errReappeared = errors.New("it reappeared after it had expired")
)

func (p *shortPair) read(ctx context.Context) error {
	var there bool
	began := time.Now()
	known, err := p.call(ctx, func(ctx context.Context, b *client.Bucket) (err error) {
		there, err = b.Exists(ctx, p.key)
		return err
	})
	if err != nil || !known {
		return err
	}
	p.e.reads.Add(1)
	switch early := time.Until(p.earliest); {
	case there && p.missing > 0:
		return errReappeared
	case there && began.Sub(p.latest) > maxLateness:
		p.e.mu.Lock()
		defer p.e.mu.Unlock()
		p.e.late = append(p.e.late, latePair{p.key, p.written, began, began.Sub(p.latest)})
	case there:
	case early > 0:
		return fmt.Errorf("%w, by %v or more", errEarly, early)
	default:
		if p.missing == 0 {
			p.e.expired.Add(1)
		}
		p.missing++
	}
	return nil
}

// Judge waits until all pairs have expired.
func (e *Expiry) Judge(ctx context.Context, route Route) error {
	for end := time.Now().Add(longestTTL + overdue); ; time.Sleep(expiryPace) {
		keys, next, err := route.Bucket.ListKeys(ctx, 0)
		if err != nil || len(keys) == 0 && next == 0 {
			return err
		}
		if time.Now().After(end) {
			return fmt.Errorf("%d keys or more are left, such as %s, %v after the last was set for at most %v",
				len(keys), keys[0], longestTTL+overdue, longestTTL)
		}
	}
}

// CheckLateness returns an error if a pair was served after its TTL, unless the faults since its write excuse that.
func (e *Expiry) CheckLateness(excused func(from, to time.Time) bool) (figures string, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, p := range e.late {
		if !excused(p.written, p.seen) {
			return "", fmt.Errorf("%s was served %v after its TTL, at %s", p.key, p.by.Round(time.Millisecond), p.seen.UTC().Format(time.TimeOnly))
		}
	}
	return fmt.Sprintf("no read was more than %v late, except for %d beside the release, or after power cuts or wrong clocks beside other faults", maxLateness, len(e.late)), nil
}

// Done returns the number of pairs set and reads checked.
func (e *Expiry) Done() int { return int(e.pairs.Load() + e.reads.Load()) }

func (e *Expiry) String() string {
	return fmt.Sprintf("expiry: %d pairs set with a TTL, %d seen to expire, in %d reads through all nodes", e.pairs.Load(), e.expired.Load(), e.reads.Load())
}
