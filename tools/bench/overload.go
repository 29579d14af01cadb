package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
)

// bench-overload offers more writes than the cluster can take. The load is an open loop: calls begin on
// schedule, whether or not earlier ones have ended, and latency counts from the scheduled time.

const (
	overloadClients = 4
	overloadFactor  = 3
	overloadTimeout = 10 * time.Second
	// The share of the best rate that should succeed during an overload.
	goTarget, portTarget = 0.8, 0.7
	// healthChecks is how many checks a second go to the nodes in turn.
	healthChecks = 10
	// normalShare is the fraction of the best rate that is offered before and after the overload.
	normalShare = 0.25
	// largeCallers each give a value of kv.MaxValueBytes a new TTL, again and again.
	largeCallers, largeKeys = 200, 12
)

// sample is one call. Its start counts from the beginning of its run.
type sample struct {
	start, took time.Duration
	err         error
}

type samples []sample

func (all samples) where(keep func(sample) bool) samples {
	return slices.DeleteFunc(slices.Clone(all), func(s sample) bool { return !keep(s) })
}

func (s sample) completed() bool { return s.err == nil }
func (s sample) refused() bool   { return errors.Is(s.err, kv.ErrBusy) }
func (s sample) failed() bool    { return !s.completed() && !s.refused() }

// rate returns the calls per second that were completed within the first d of the run.
func (all samples) rate(d time.Duration) float64 {
	return float64(len(all.where(func(s sample) bool { return s.completed() && s.start+s.took <= d }))) / d.Seconds()
}

func (all samples) latency(quantile float64) time.Duration {
	if len(all) == 0 {
		return 0
	}
	times := make([]time.Duration, len(all))
	for i, s := range all {
		times[i] = s.took
	}
	slices.Sort(times)
	return times[min(int(quantile*float64(len(times))), len(times)-1)].Round(100 * time.Microsecond)
}

// print prints a row for each way in which calls have ended.
func (all samples) print(name string) {
	row := func(how string, some samples) {
		if len(some) > 0 {
			fmt.Printf("| %s: %s | %d calls, median %v, p99 %v |\n",
				name, how, len(some), some.latency(0.5), some.latency(0.99))
		}
	}
	row("completed", all.where(sample.completed))
	row("refused", all.where(sample.refused))
	failed := all.where(sample.failed)
	row("timed out or failed", failed)
	if len(failed) > 0 {
		progress("for example: %v", failed[len(failed)/2].err)
	}
}

// loadRun runs calls and collects their samples. They are complete after running.Wait.
type loadRun struct {
	began   time.Time
	running sync.WaitGroup
	mu      sync.Mutex
	samples samples
}

func (p *loadRun) record(start time.Duration, err error) {
	took := time.Since(p.began) - start
	p.mu.Lock()
	defer p.mu.Unlock()
	p.samples = append(p.samples, sample{start, took, err})
}

func (p *loadRun) wait() samples {
	p.running.Wait()
	return p.samples
}

// closedLoop starts callers that each make one call after the other for d.
func closedLoop(ctx context.Context, callers int, d time.Duration, call func(n int) error) *loadRun {
	p := &loadRun{began: time.Now()}
	for n := range callers {
		p.running.Go(func() {
			for start := time.Since(p.began); start < d && ctx.Err() == nil; start = time.Since(p.began) {
				p.record(start, call(n))
			}
		})
	}
	return p
}

// openLoop starts calls at a fixed rate for d, and does not wait for them to end.
func openLoop(ctx context.Context, perSecond float64, d time.Duration, call func(n int) error) *loadRun {
	p := &loadRun{began: time.Now()}
	for n := range int(perSecond * d.Seconds()) {
		start := time.Duration(float64(n) / perSecond * float64(time.Second))
		if early := start - time.Since(p.began); early > 0 && !wait.For(ctx, max(early, time.Millisecond)) {
			break
		}
		p.running.Go(func() { p.record(start, call(n)) })
	}
	return p
}

// overloadRows are the Go client, its small changes beside large ones, and the other two ports.
var overloadRows = list{"go", "large", "http", "redis"}

func runOverload(ctx context.Context, o *options, about *report) error {
	err := o.rows.check("rows", overloadRows)
	if err == nil && (o.rows.has("go") || o.rows.has("large")) {
		err = withDeployment(ctx, o, about, current, nodes, func(d *deployment) error { return overloadGo(ctx, o, about, d) })
	}
	if err == nil && o.rows.has("http") {
		err = httpPort.overload(ctx, o, about)
	}
	if err == nil && o.rows.has("redis") {
		err = redisPort.overload(ctx, o, about)
	}
	return err
}

func overloadGo(ctx context.Context, o *options, about *report, d *deployment) (err error) {
	var buckets []*client.Bucket
	for range overloadClients {
		one, b, openErr := d.openBucket(ctx, overloadTimeout)
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, one.Close()) }()
		buckets = append(buckets, b)
	}
	fmt.Printf("%s%d Go clients, set-many of %d values of %d bytes.\n\n| | result |\n|---|---|\n",
		about.heading(), overloadClients, o.batch, o.value)
	if o.rows.has("go") {
		err = measureOverload(ctx, d, o.duration, goTarget, randomSets(ctx, o, buckets))
	}
	if err == nil && o.rows.has("large") {
		err = measureSmallBesideLarge(ctx, 3*o.duration, buckets)
	}
	return err
}

// randomSets returns a function that writes a batch. The pairs are made ahead, because the
// generator shares its processors with the nodes.
func randomSets(ctx context.Context, o *options, buckets []*client.Bucket) func(n int) error {
	random := rand.NewChaCha8([32]byte{})
	pairs := make([]kv.Pair, max(o.keys, o.batch))
	for i := range pairs {
		pairs[i] = kv.Pair{Key: benchload.Key(i), Value: make([]byte, o.value)}
		_, _ = random.Read(pairs[i].Value) // never fails
	}
	return func(n int) error {
		return buckets[n%len(buckets)].SetMany(ctx, pairs[rand.N(len(pairs)-o.batch+1):][:o.batch])
	}
}

func measureOverload(ctx context.Context, cluster *deployment, d time.Duration, target float64, set func(int) error) error {
	closedLoop(ctx, 64, d, set).wait() // a warm-up: an empty store is faster
	best, bestCallers := 0.0, 0
	for _, callers := range []int{16, 64, 256} {
		rate := closedLoop(ctx, callers, d, set).wait().rate(d)
		fmt.Printf("| %d callers | %.0f calls/s |\n", callers, rate)
		if rate > best {
			best, bestCallers = rate, callers
		}
	}
	if best == 0 {
		return errors.New("no write was completed")
	}
	// A short run may fall between two flushes of the nodes, which the longer overload cannot.
	sustained := closedLoop(ctx, bestCallers, 4*d, set).wait().rate(4 * d)
	fmt.Printf("| %d callers for %v | %.0f calls/s |\n", bestCallers, 4*d, sustained)
	before := openLoop(ctx, normalShare*best, d, set).wait()
	checking := make(chan *loadRun, 1)
	go func() { checking <- openLoop(ctx, healthChecks, 4*d, checkHealth(ctx, cluster.http)) }()
	overload := openLoop(ctx, overloadFactor*best, 4*d, set)
	after := openLoop(ctx, normalShare*best, 2*d, set)
	lag := max(0, after.began.Sub(overload.began)-4*d) // the generator may fall behind
	before.print("a quarter of the best rate")
	overload.wait().print("three times the best rate")
	completed := overload.wait().rate(4 * d)
	fmt.Printf("| completed in %v ÷ best rate in %v (target %.1f) | %.2f |\n", 4*d, d, target, completed/best)
	fmt.Printf("| completed in %v ÷ best rate in %v | %.2f |\n", 4*d, 4*d, completed/sustained)
	recovery := "not within " + (2 * d).String()
	if took, ok := timeToNormal(before.normalLatency(d), after.wait(), 2*d); ok {
		recovery = (lag + took).Round(100 * time.Millisecond).String()
	}
	fmt.Printf("| back to normal (target 2s) | %s |\n", recovery)
	checks := (<-checking).wait()
	fmt.Printf("| slowest health check | %v, %d failed |\n", checks.latency(1), len(checks.where(sample.failed)))
	fmt.Printf("| the generator fell behind by | %v |\n", lag.Round(time.Millisecond))
	return context.Cause(ctx)
}

// checkHealth returns a function that asks a node for /healthz. Like the kubelet, it opens a new connection each time.
func checkHealth(ctx context.Context, addrs []string) func(n int) error {
	return func(n int) error {
		pool := connPool{addr: addrs[n%len(addrs)], receive: receiveHTTP}
		defer pool.close()
		return pool.call(ctx, []byte("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"))
	}
}

// normalLatency returns the 90th percentile of the best second in a run of length d. A stall in
// that run must not make a slow recovery look normal.
func (all samples) normalLatency(d time.Duration) time.Duration {
	best := all.latency(0.9)
	for from := time.Duration(0); from+time.Second <= d; from += time.Second {
		second := all.where(func(s sample) bool { return s.start >= from && s.start < from+time.Second })
		best = min(best, second.latency(0.9))
	}
	return best
}

// timeToNormal returns the start of the first second whose 90th percentile is at most twice the
// normal one, and from which on all calls are completed.
func timeToNormal(normal time.Duration, after samples, d time.Duration) (time.Duration, bool) {
	for from := time.Duration(0); from+time.Second <= d; from += 100 * time.Millisecond {
		rest := after.where(func(s sample) bool { return s.start >= from })
		second := rest.where(func(s sample) bool { return s.start < from+time.Second })
		if len(rest.where(sample.completed)) == len(rest) && second.latency(0.9) <= 2*normal {
			return from, true
		}
	}
	return 0, false
}

// measureSmallBesideLarge measures new TTLs for small values, which is what EXPIRE does, while the
// same clients give large values new TTLs.
func measureSmallBesideLarge(ctx context.Context, d time.Duration, buckets []*client.Bucket) error {
	value := make([]byte, kv.MaxValueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	for i := range largeKeys {
		pairs := []kv.Pair{
			{Key: fmt.Sprint("large", i), Value: value},
			{Key: fmt.Sprint("small", i), Value: value[:10]},
		}
		if err := buckets[0].SetMany(ctx, pairs); err != nil {
			return err
		}
	}
	expire := func(prefix string) func(int) error {
		return func(n int) error {
			change := kv.Change{Key: fmt.Sprint(prefix, rand.N(largeKeys)), Do: kv.ChangeTTL, TTL: time.Hour}
			_, err := buckets[n%len(buckets)].Change(ctx, change)
			return err
		}
	}
	large := closedLoop(ctx, largeCallers, d, expire("large"))
	openLoop(ctx, 10, d, expire("small")).wait().print("small EXPIRE beside large ones")
	large.wait().print(fmt.Sprintf("EXPIRE of 8 MiB by %d callers", largeCallers))
	return context.Cause(ctx)
}
