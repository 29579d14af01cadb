//go:build linux

package jepsen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/nemesis"
	"github.com/manykv/manykv/jepsen/report"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/sharding"
)

// run is a run in progress.
type run struct {
	cfg     Config
	cluster *testbed.Cluster
	history *check.History
	tally   *workload.Tally
	tasks   map[string]workload.Task
	// registers is the task of that name; nil if it is not among them.
	registers *workload.Registers
	nemesis   *nemesis.Nemesis
	prober    *testbed.Prober
	pacing    workload.Pacing
	clients   []*client.Client
	before    []client.Status  // the nodes' status before the first call
	first     *sharding.Map    // the cluster's map before the first call
	faults    []nemesis.Record // set when the nemesis has ended
	growth    *nemesis.Growth  // nil if no fault changes the layout
	upgraded  chan struct{}    // closed once the cluster has the newest format version

	// broken is set if a fault could not be undone, or a node exited by itself: the run then ends
	// early and is judged.
	broken atomic.Bool

	mu     sync.Mutex // guards checks
	checks []report.Check
}

// Run forms a cluster, lets clients use it while faults are injected, and judges what they
// saw. An error means that the run itself failed; failed checks are in the result.
func Run(ctx context.Context, cfg Config) (_ *report.Run, err error) {
	result := &report.Run{Replay: cfg.Replay, Seed: cfg.Seed, Nodes: cfg.Nodes, Length: cfg.Length}
	cfg, err = cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if cfg.Releases != nil {
		cfg.ClusterVersion = codec.OldestVersion // which releases read
	}
	cfg.Zones = true
	cfg.API = cfg.hasTask(httpTask, reloadsTask, plainHTTPTask, typeScriptTask, pythonTask)
	cfg.RedisDatabases, cfg.SmallCaches = workload.RedisDatabases, true
	cfg.NodeEnv = make(map[int][]string)
	for i := range cfg.Nodes {
		if cfg.batchesRedis(i) {
			cfg.NodeEnv[i] = []string{"MANYKV_REDIS_MULTI=batch", "MANYKV_REDIS_ORDER=tag"}
		}
	}
	if slices.Contains(cfg.layoutFaults(), nemesis.AddNode) {
		cfg.Spares = spareNodes
	}
	if slices.Contains(cfg.healthFaults(), nemesis.LastingDeath) {
		cfg.Spares, cfg.HealAfter = spareNodes, nemesis.HealAfter
	}
	if slices.Contains(cfg.Tasks, limitsTask) {
		cfg.DiskReserveBytes = nemesis.DiskReserve
		cfg.MTU = jumboMTU
	}
	if slices.Contains(cfg.Tasks, backupTask) {
		cfg.EventBytes = workload.BackupEventBytes
	}
	began := time.Now()
	r := &run{cfg: cfg, history: check.NewHistory(), tally: workload.NewTally(), tasks: make(map[string]workload.Task), upgraded: make(chan struct{})}
	if r.cluster, err = testbed.Form(ctx, cfg.Setup); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.cluster.Close()) }()
	defer func() { err = errors.Join(err, r.closeClients(0)) }()
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	if err := r.load(ctx); err != nil && !r.broken.Load() {
		return nil, err
	}
	if !r.broken.Load() {
		r.heal(ctx)
		r.checkRestores(ctx)
		r.checkFinalState(ctx)
		r.checkLeaks(ctx)
	}
	r.judge(ctx, result)
	result.Took = time.Since(began)
	return result, nil
}

// closeClients closes the run's clients, except for the first ones to keep.
func (r *run) closeClients(keep int) (err error) {
	for _, one := range r.clients[keep:] {
		err = errors.Join(err, one.Close())
	}
	r.clients = r.clients[:keep]
	return err
}

// route opens a client for a bucket; closeClients closes it.
func (r *run) route(ctx context.Context, node int, bucket string) (workload.Route, error) {
	one, route, err := workload.Dial(r.cluster.Dial).Route(ctx, node, bucket)
	if err == nil {
		r.clients = append(r.clients, one)
	}
	return route, err
}

// routes opens a route without a zone, and one through each node.
func (r *run) routes(ctx context.Context, bucket string) ([]workload.Route, error) {
	return r.routesBy(ctx, bucket, len(r.cluster.Nodes), func(i int) int { return i })
}

// workerRoutes is routes with at most three nodes, so that a larger cluster does not multiply the workers' clients.
func (r *run) workerRoutes(ctx context.Context, bucket string, worker int) ([]workload.Route, error) {
	const maxNodes = 3
	nodes := len(r.cluster.Nodes)
	return r.routesBy(ctx, bucket, min(nodes, maxNodes), func(i int) int { return (worker + i) % nodes })
}

// zoneRoutes opens a route without a zone, and one in each node's zone.
func (r *run) zoneRoutes(ctx context.Context, bucket string) ([]workload.Route, error) {
	return r.routesBy(ctx, bucket, len(r.cluster.Nodes), testbed.Beside)
}

// routesBy opens a route without a zone, and count others. nodeOf returns their arguments for workload.Dial.
func (r *run) routesBy(ctx context.Context, bucket string, count int, nodeOf func(i int) int) ([]workload.Route, error) {
	nodes := []int{testbed.AnyNode}
	for i := range count {
		nodes = append(nodes, nodeOf(i))
	}
	var routes []workload.Route
	for _, node := range nodes {
		route, err := r.route(ctx, node, bucket)
		if err != nil {
			return nil, err
		}
		routes = append(routes, route)
	}
	return routes, nil
}

// prepare creates the buckets, the tasks and the nemesis.
func (r *run) prepare(ctx context.Context) error {
	asking, err := r.cluster.Dial(ctx, testbed.AnyNode)
	if err != nil {
		return err
	}
	r.clients = append(r.clients, asking)
	if err := r.createBuckets(ctx, asking); err != nil {
		return err
	}
	for _, name := range r.cfg.Tasks {
		if err := r.addTask(ctx, name); err != nil {
			return err
		}
	}
	if r.first, err = asking.Nodes(ctx); err != nil {
		return err
	}
	if r.before, err = asking.Status(ctx); err != nil {
		return err
	}
	probing, err := r.route(ctx, testbed.AnyNode, testbed.ProbeBucket)
	if err != nil {
		return err
	}
	r.prober = &testbed.Prober{Bucket: probing.Bucket, Now: r.history.Now, Admin: asking}
	r.nemesis = &nemesis.Nemesis{
		Nodes: r.cluster.Nodes, Spares: slices.Clone(r.cluster.Spares), Net: r.cluster.Net, Certificates: r.cluster.Certificates,
		Admin: asking, Leaders: testbed.LeadersBy(asking), Replace: r.cluster.Replace, Recovered: r.prober.Await, Now: r.history.Now,
		Releases: r.cfg.Releases, Clock: r.cfg.Clock, Seed: r.cfg.Seed, Kinds: r.cfg.Faults, AtOnce: r.cfg.AtOnce, First: r.cfg.First,
		Health: r.cfg.healthFaults(), AwaitQuick: r.prober.AwaitQuick,
	}
	if limits, ok := r.tasks[limitsTask].(*workload.Sessions); ok {
		r.nemesis.Burst = limits.Burst
	}
	if r.cfg.Releases == nil {
		close(r.upgraded)
		return nil
	}
	r.nemesis.UpgradeAfter = r.cfg.Length / 3
	r.nemesis.Upgrade = func(ctx context.Context, nodes []*testbed.Node) error {
		err := r.cluster.Upgrade(ctx, asking, nodes, r.prober.Await)
		if err == nil {
			close(r.upgraded)
		}
		return err
	}
	return nil
}

// faultPeriod returns a context that ends after the run's length, but not before the health faults that
// the run must include. Repairs can take minutes on a slow machine.
func (r *run) faultPeriod(ctx context.Context) (context.Context, context.CancelFunc) {
	if len(r.nemesis.Health) == 0 {
		return context.WithTimeout(ctx, r.cfg.Length)
	}
	period, stop := context.WithCancel(ctx)
	end := time.Now().Add(r.cfg.Length)
	r.nemesis.HealthDone = sync.OnceFunc(func() { time.AfterFunc(time.Until(end), stop) })
	return period, stop
}

// load runs the tasks and the nemesis.
func (r *run) load(ctx context.Context) error {
	given := ctx
	faulty, stop := r.faultPeriod(ctx)
	defer stop()
	running, stopTasks := context.WithCancel(r.pacing.Context(context.Background())) // ends when all faults are undone
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	all, ctx := errgroup.WithContext(ctx)
	// judged records the result of a task as a check, unless the run itself has failed.
	judged := func(name string, err error) error {
		if err != nil {
			stop() // which keeps the evidence short
			if given.Err() != nil || r.broken.Load() {
				return err
			}
		}
		r.check(name, err, "every failed call is explained by a fault, and no call returned wrong data")
		return nil
	}
	if r.registers != nil {
		all.Go(func() error { return judged("registers: calls", r.registers.Run(ctx, running)) })
	}
	for name, task := range r.tasks {
		all.Go(func() error { return judged(name+": calls", task.Run(ctx, running)) })
	}
	all.Go(func() error {
		defer stopTasks()
		faults, err := r.nemesis.Run(faulty)
		r.faults = faults
		time.AfterFunc(endTime, func() { giveUp(errStuck) })
		if err != nil {
			r.broken.Store(true)
			r.check("nodes and faults", err, "")
		}
		return err
	})
	probing, stopProbing := context.WithCancel(ctx)
	var background sync.WaitGroup
	background.Go(func() { r.prober.Run(probing) })
	background.Go(func() { r.progress(probing) })
	background.Go(func() { r.followMachine(probing) })
	background.Go(func() {
		<-running.Done()
		if err := r.awaitExit(probing); err != nil && !r.broken.Swap(true) {
			r.check("nodes and faults", err, "")
			giveUp(err)
		}
	})
	err := all.Wait()
	stopProbing()
	background.Wait()
	return err
}

// followMachine adapts the tasks' pace to the machine's idle time, until ctx ends.
func (r *run) followMachine(ctx context.Context) {
	before := testbed.CPUTimeNow()
	for wait.For(ctx, time.Second) {
		now := testbed.CPUTimeNow()
		r.pacing.Adjust(now.IdleSince(before))
		before = now
	}
}

// awaitExit returns an error once a node has exited by itself, or nil when ctx ends. It takes over
// from the nemesis, so that the last calls and checks don't wait minutes for a dead cluster.
func (r *run) awaitExit(ctx context.Context) (err error) {
	for err == nil && wait.For(ctx, time.Second) {
		for _, node := range r.nemesis.Nodes {
			err = errors.Join(err, node.Deaths())
		}
	}
	return err
}

// jumboMTU is the MTU of runs with calls at the limits. Each packet costs two system calls, and with small
// packets, such a call would fill the network's queues for many seconds.
const jumboMTU = 9000

// endTime is how long tasks may take to complete their last calls once all faults are undone.
const endTime = time.Minute

var errStuck = errors.New("no response a minute after the last fault")

// check records the result of a check.
func (r *run) check(name string, err error, good string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		fmt.Fprintf(r.cfg.Progress, "FAILED  %s: %v\n", name, err)
	}
	r.checks = append(r.checks, report.CheckOf(name, err, good))
}

// progress regularly writes a line about the state of the run.
func (r *run) progress(ctx context.Context) {
	began, before := time.Now(), testbed.CPUTimeNow()
	for wait.For(ctx, progressEvery) {
		operations := r.history.Len()
		for _, t := range r.tasks {
			operations += t.Done()
		}
		faults, now := r.nemesis.Progress()
		cpu := testbed.CPUTimeNow()
		fmt.Fprintf(r.cfg.Progress, "%6s  %8d operations  %4d faults  pauses ×%4.1f  now: %s%s\n",
			time.Since(began).Round(time.Second), operations, faults, r.pacing.Stretch(), strings.Join(now, ", "), cpu.StealSince(before))
		before = cpu
	}
}
