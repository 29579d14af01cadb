//go:build unix

package jepsen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Config configures a run. The zero value of a field is its default.
type Config struct {
	Setup
	// Length is how long faults are injected; default 10 minutes.
	Length time.Duration
	// Faults are the names of the kinds to inject; default: all that are possible.
	Faults []string
	// AtOnce is the maximum number of overlapping faults; default 3.
	AtOnce int
	// First is the kind of the first fault; default any.
	First string
	// Tasks are the clients' tasks, some of TaskNames; default: all that the cluster supports. With Releases,
	// those that need newer formats begin after the upgrade.
	Tasks []string
	// Pace is the number of calls per second of the task registers; default 400.
	Pace int
	// Releases are builds of other versions, which nodes also run; only for the first third of a run that changes the layout.
	Releases []Program
	// Progress receives a line every few seconds; default: none.
	Progress io.Writer
	// Replay is the command that repeats the run.
	Replay string
}

const (
	// registerWorkers is the number of concurrent callers in the task registers.
	registerWorkers = 16
	runPace         = 400
	progressEvery   = 10 * time.Second
)

func (c Config) withDefaults() (Config, error) {
	c.Length = cmp.Or(c.Length, 10*time.Minute)
	c.AtOnce = cmp.Or(c.AtOnce, 3)
	c.Pace = cmp.Or(c.Pace, runPace)
	if c.Tasks == nil {
		c.Tasks = slices.DeleteFunc(slices.Clone(TaskNames), c.impossible)
	}
	if c.Progress == nil {
		c.Progress = io.Discard
	}
	for _, name := range c.Tasks {
		if !slices.Contains(TaskNames, name) {
			return c, fmt.Errorf("jepsen: unknown task %q, want one of %q", name, TaskNames)
		}
		if c.impossible(name) {
			return c, fmt.Errorf("jepsen: task %s needs a cluster without released versions, or faults that change the layout, for which it is upgraded", name)
		}
	}
	if c.Length < 0 || c.AtOnce < 0 || c.Pace < 0 || c.Nodes < 1 {
		return c, fmt.Errorf("jepsen: Length %v, AtOnce %d, Pace %d, Nodes %d: want none below 0, and at least one node", c.Length, c.AtOnce, c.Pace, c.Nodes)
	}
	return c, nil
}

// run is a run in progress.
type run struct {
	cfg     Config
	cluster *Cluster
	history *History
	tally   *Tally
	tasks   map[string]Task
	// registers is the task of that name; nil if it is not among them.
	registers *Registers
	nemesis   *Nemesis
	prober    *Prober
	clients   []*client.Client
	before    []client.Status // the nodes' status before the first call
	first     *sharding.Map   // the cluster's map before the first call
	growth    *Growth         // nil if no fault changes the layout

	upgraded   context.Context // ends when the late tasks can begin
	endUpgrade context.CancelFunc

	// broken is set if a fault could not be undone, or a node exited by itself: the run then ends
	// early and is judged.
	broken atomic.Bool

	mu     sync.Mutex // guards checks
	checks []Check
}

// Check is one thing that must hold.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"`
}

// Result is the result of a run.
type Result struct {
	Checks     []Check
	Operations int // client operations that were checked
	Faults     []Fault
	Skipped    int     // faults that were skipped because another one held what they needed
	Growth     *Growth // nil if no fault changes the layout
	Took       time.Duration
	history    []Operation
	verdict    Verdict
	tally      *Tally
	probes     []int64
}

// Err returns the failed checks; nil if there are none.
func (r *Result) Err() error { return failures(r.Checks) }

// checkOf returns a failed check or, if err is nil, a passed one with the detail good.
func checkOf(name string, err error, good string) Check {
	if err != nil {
		return Check{Name: name, Detail: err.Error()}
	}
	return Check{Name: name, OK: true, Detail: good}
}

func failures(checks []Check) error {
	var errs []error
	for _, c := range checks {
		if !c.OK {
			errs = append(errs, fmt.Errorf("%s: %s", c.Name, c.Detail))
		}
	}
	return errors.Join(errs...)
}

// Run forms a cluster, lets clients use it while faults are injected, and judges what they
// saw. An error means that the run itself failed; failed checks are in the result.
func Run(ctx context.Context, cfg Config) (_ *Result, err error) {
	cfg, err = cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if cfg.Releases != nil {
		cfg.ClusterVersion = kv.FirstVersion // which releases read
	}
	cfg.Redis, cfg.SmallCaches = true, true
	if slices.Contains(cfg.layoutFaults(), AddNode) {
		cfg.Spares = spareNodes
	}
	began := time.Now()
	r := &run{cfg: cfg, history: NewHistory(), tally: NewTally(), tasks: make(map[string]Task)}
	r.upgraded, r.endUpgrade = context.WithCancel(context.Background())
	if r.cluster, err = Form(ctx, cfg.Setup); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.cluster.Close()) }()
	defer func() { err = errors.Join(err, r.closeClients()) }()
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	if err := r.load(ctx); err != nil && !r.broken.Load() {
		return nil, err
	}
	if !r.broken.Load() {
		r.heal(ctx)
		r.checkFinalState(ctx)
	}
	result := r.judge(ctx)
	result.Took = time.Since(began)
	return result, nil
}

// closeClients closes the run's clients.
func (r *run) closeClients() error {
	var errs []error
	for _, one := range r.clients {
		errs = append(errs, one.Close())
	}
	r.clients = nil
	return errors.Join(errs...)
}

// route opens a client for a bucket; closeClients closes it.
func (r *run) route(ctx context.Context, node int, bucket string) (Route, error) {
	one, route, err := Dial(r.cluster.Dial).route(ctx, node, bucket)
	if err == nil {
		r.clients = append(r.clients, one)
	}
	return route, err
}

// routes opens a route to the leaders and one through each node.
func (r *run) routes(ctx context.Context, bucket string) ([]Route, error) {
	var routes []Route
	for node := anyNode; node < len(r.cluster.Nodes); node++ {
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
	asking, err := r.cluster.Dial(ctx, anyNode)
	if err != nil {
		return err
	}
	r.clients = append(r.clients, asking)
	if err := r.createBuckets(ctx, asking, false); err != nil {
		return err
	}
	for _, name := range r.cfg.Tasks {
		if err := r.addTask(ctx, name); err != nil {
			return err
		}
	}
	if r.first, r.before, err = look(ctx, asking); err != nil {
		return err
	}
	probing, err := r.route(ctx, anyNode, probeBucket)
	if err != nil {
		return err
	}
	r.prober = &Prober{Bucket: probing.Bucket, Now: r.history.Now}
	r.nemesis = &Nemesis{
		Nodes: r.cluster.Nodes, Releases: r.cfg.Releases, Clock: r.cfg.Clock, History: r.history, Seed: r.cfg.Seed,
		Certificates: r.cluster.certificates, Leaders: leadersBy(asking), Replace: r.cluster.Replace, Recovered: r.prober.Await, Kinds: r.cfg.Faults, AtOnce: r.cfg.AtOnce, First: r.cfg.First,
	}
	r.nemesis.Admin, r.nemesis.Spares = asking, slices.Clone(r.cluster.Spares)
	if r.cfg.upgrades() {
		r.nemesis.UpgradeAfter = r.cfg.Length / 3
		r.nemesis.Upgrade = func(ctx context.Context, nodes []*Node) error { return r.upgrade(ctx, asking, nodes) }
	}
	if r.cluster.net != nil {
		r.nemesis.Net = r.cluster.net
	}
	return nil
}

// load runs the tasks and the nemesis.
func (r *run) load(ctx context.Context) error {
	given := ctx
	faulty, stop := context.WithTimeout(ctx, r.cfg.Length)
	defer stop()
	running, stopTasks := context.WithCancel(context.Background()) // ends when all faults are undone
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	all, ctx := errgroup.WithContext(ctx)
	// A task that fails ends the run early, which keeps the evidence short.
	judged := func(name string, err error) error {
		if err != nil {
			stop()
		}
		return r.judged(given, name, err)
	}
	if r.registers != nil {
		all.Go(func() error { return judged("registers: calls", r.registers.Run(ctx, running)) })
	}
	for name := range r.tasks {
		all.Go(func() error { return judged(name+": calls", r.runTask(ctx, running, name)) })
	}
	all.Go(func() error {
		defer stopTasks()
		_, err := r.nemesis.Run(faulty)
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
	err := all.Wait()
	stopProbing()
	background.Wait()
	return err
}

// endTime is how long tasks may take to complete their last calls once all faults are undone.
const endTime = time.Minute

var errStuck = errors.New("no response a minute after the last fault")

// judged records the result of a running task as a check.
func (r *run) judged(ctx context.Context, name string, err error) error {
	if err != nil && (ctx.Err() != nil || r.broken.Load()) {
		return err
	}
	r.check(name, err, "every failed call is explained by a fault, and no call returned wrong data")
	return nil
}

// check records the result of a check.
func (r *run) check(name string, err error, good string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		fmt.Fprintf(r.cfg.Progress, "FAILED  %s: %v\n", name, err)
	}
	r.checks = append(r.checks, checkOf(name, err, good))
}

// progress regularly writes a line about the state of the run.
func (r *run) progress(ctx context.Context) {
	began, before := time.Now(), cpuTimeNow()
	for wait.For(ctx, progressEvery) {
		operations := r.history.Len()
		for _, t := range r.tasks {
			operations += t.Done()
		}
		faults, now := r.nemesis.Now()
		cpu := cpuTimeNow()
		fmt.Fprintf(r.cfg.Progress, "%6s  %8d operations  %4d faults  now: %s%s\n",
			time.Since(began).Round(time.Second), operations, faults, strings.Join(now, ", "), cpu.stealSince(before))
		before = cpu
	}
}

// checkFinalState makes each task check all of its data again, through each route, and checks the nodes
// for leaks.
func (r *run) checkFinalState(ctx context.Context) {
	const finalTime = 2 * time.Minute
	ctx, cancel := context.WithTimeout(ctx, finalTime)
	defer cancel()
	if r.registers != nil {
		routes, err := r.routes(ctx, "registers")
		for _, route := range routes {
			err = errors.Join(err, r.registers.ReadAll(ctx, route))
		}
		r.check("registers: final reads", err, "every key was read on every route")
	}
	for name, task := range r.tasks {
		routes, err := r.routes(ctx, name)
		if err == nil {
			err = Judge(ctx, task, routes)
		}
		r.check(name+": final state", err, task.String())
	}
	figures, err := r.leaks(ctx)
	r.check("no leaks", err, figures)
}

// judge stops the nodes and judges the history.
func (r *run) judge(ctx context.Context) *Result {
	last := r.lastMap(ctx)
	r.check("nodes stopped cleanly", errors.Join(r.closeClients(), r.cluster.Stop()), "every node exited with status 0 on SIGTERM, and none unexpectedly")
	operations := r.history.Operations()
	resolved, note := r.resolve(ctx, last, operations)
	result := &Result{Faults: r.nemesis.faults, Skipped: r.nemesis.Skipped(), Growth: r.growth, tally: r.tally, history: resolved, probes: r.prober.Succeeded(), Operations: len(operations)}
	if r.registers != nil {
		result.verdict = CheckHistory(resolved)
		v := &result.verdict
		r.check("registers: linearizable", v.Err(), fmt.Sprintf("%d operations on %d keys, checked in %v; %s", v.Operations, v.Keys, v.Took.Round(time.Millisecond), note))
		r.check("registers: versions", Versions(resolved), "each value had the same version in all reads")
	}
	for _, t := range r.tasks {
		result.Operations += t.Done()
	}
	result.Checks = r.checks
	if result.Err() != nil {
		r.check("data kept", r.cluster.keep(ctx), "copies of the nodes' data")
		result.Checks = r.checks
	}
	return result
}
