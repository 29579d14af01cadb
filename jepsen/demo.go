//go:build unix

package jepsen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Demo grows a cluster on loopback under a steady load, without faults. All fields are required.
type Demo struct {
	Program Program
	// Dir is a folder for certificates, data and logs.
	Dir string
	// Nodes is the size to which the cluster grows from three nodes.
	Nodes int
	// Step is the minimum time between two new nodes, and the time before the first and after the last.
	Step time.Duration
	// Pace is the number of set-many calls per second; there are four get-many calls for each.
	Pace int
	// Progress receives a line for each new node.
	Progress io.Writer
}

const (
	demoFounders = 3
	demoBucket   = "growth"
	// sampleEvery is how often the demo looks at the map.
	sampleEvery = 250 * time.Millisecond
)

// DemoResult is what a demo has measured and checked.
type DemoResult struct {
	Checks []Check

	calls   []Operation // one for each successful call, without keys
	adds    []Fault     // while 'manykv node add' was running
	samples []sample
	length  int64
}

// sample is the cluster's map at a time.
type sample struct {
	at     int64
	layout *sharding.Map
}

// demoRun is a demo in progress.
type demoRun struct {
	Demo
	cluster *Cluster
	client  *client.Client
	history *History
	result  DemoResult
}

// Run runs the demo. An error means that the cluster did not grow; failed checks are in the result.
func (d Demo) Run(ctx context.Context) (_ *DemoResult, err error) {
	if d.Nodes <= demoFounders || d.Nodes > sharding.NodeLimit || d.Step <= 0 || d.Pace < 1 {
		return nil, fmt.Errorf("%d nodes, a step of %v and a pace of %d: want %d to %d nodes, and both others above 0",
			d.Nodes, d.Step, d.Pace, demoFounders+1, sharding.NodeLimit)
	}
	r := &demoRun{Demo: d}
	if r.cluster, err = Form(ctx, Setup{Program: d.Program, Dir: d.Dir, Nodes: demoFounders, Spares: d.Nodes - demoFounders}); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.cluster.Close()) }()
	if r.client, err = r.cluster.Dial(ctx, anyNode); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.client.Close()) }()
	if err := createBucket(ctx, r.client, demoBucket); err != nil {
		return nil, err
	}
	bucket, err := r.client.Bucket(ctx, demoBucket)
	if err != nil {
		return nil, err
	}
	r.history = NewHistory()
	load := &steadyLoad{bucket: bucket, pace: d.Pace, history: r.history, ledger: NewLedger()}
	running, stop := context.WithCancel(ctx)
	all, growing := errgroup.WithContext(ctx)
	all.Go(func() error { load.run(growing, running); return nil })
	all.Go(func() error { r.sample(growing, running); return nil })
	all.Go(func() error { defer stop(); return r.grow(growing) })
	if err := all.Wait(); err != nil {
		return nil, err
	}
	r.result.calls = r.history.Operations()
	return &r.result, r.judge(ctx, load)
}

// grow starts and adds one node after the other.
func (r *demoRun) grow(ctx context.Context) error {
	config := filepath.Join(r.Dir, "operator.toml")
	certificates := r.cluster.certificates
	if err := certificates.command(ctx, "client", "operator", "--dir", certificates.dir, "--out", config, "--addr", r.cluster.Nodes[0].Addr); err != nil {
		return err
	}
	next := time.Now().Add(r.Step)
	for _, node := range r.cluster.Spares {
		if !wait.For(ctx, time.Until(next)) {
			return context.Cause(ctx)
		}
		next = time.Now().Add(r.Step)
		if err := r.add(ctx, node, config); err != nil {
			return err
		}
	}
	within, cancel := context.WithTimeout(ctx, layoutTime)
	defer cancel()
	if _, err := settle(within, r.client); err != nil {
		return err
	}
	wait.For(ctx, r.Step)
	r.result.length = r.history.Now()
	return context.Cause(ctx)
}

// add starts a node and runs the only command that an operator needs, which returns when the node has its replicas.
func (r *demoRun) add(ctx context.Context, node *Node, config string) error {
	begin := r.history.Now()
	if err := node.Start(); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, r.Program.Path, "node", "add", node.Addr, "--config", config, "--within", layoutTime.String())
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", cmd.Args, err, out)
	}
	m, err := r.client.Nodes(ctx)
	if err != nil {
		return err
	}
	add := Fault{Kind: AddNode, Nodes: []string{node.Name}, Detail: fmt.Sprintf("%d shards", len(m.Groups)), Begin: begin, End: r.history.Now()}
	r.result.adds = append(r.result.adds, add)
	fmt.Fprintf(r.Progress, "%6v  added %s in %v: %s\n", time.Duration(add.End).Round(time.Second), node.Name,
		time.Duration(add.End-begin).Round(100*time.Millisecond), add.Detail)
	return nil
}

// sample records the map until running ends.
func (r *demoRun) sample(ctx, running context.Context) {
	for ; running.Err() == nil; wait.For(running, sampleEvery) {
		if m, err := r.client.Nodes(ctx); err == nil {
			r.result.samples = append(r.result.samples, sample{r.history.Now(), m})
		}
	}
}

// judge checks the calls, the data and the layout, and stops the nodes.
func (r *demoRun) judge(ctx context.Context, load *steadyLoad) error {
	m, err := r.client.Nodes(ctx)
	if err != nil {
		return err
	}
	keys, lost := load.ledger.Audit(ctx, load.bucket)
	var number error
	if want := sharding.ShardsPerNode * r.Nodes; len(m.Groups) != want || len(m.Nodes) != r.Nodes {
		number = fmt.Errorf("%d shards on %d nodes, want %d on %d", len(m.Groups), len(m.Nodes), want, r.Nodes)
	}
	shares, uneven := evenSlots(m)
	r.result.Checks = []Check{
		checkOf("no call failed", load.err(), fmt.Sprintf("%d calls of %d keys each", len(r.result.calls), demoBatch)),
		checkOf("every acknowledged write can be read", lost, fmt.Sprintf("%d writes of %d keys", load.ledger.Acknowledged(), keys)),
		checkOf("there are two shards for each node", number, fmt.Sprintf("%d shards on %d nodes", len(m.Groups), len(m.Nodes))),
		checkOf("each node has its share of slots", uneven, shares),
		checkOf("nodes stopped cleanly", r.cluster.Stop(), "every node exited with status 0 on SIGTERM, and none unexpectedly"),
	}
	return nil
}

// evenSlots describes how many slots the nodes have replicas of. It returns an error if two nodes differ by more than the
// widest shard, because a move would then bring them closer.
func evenSlots(m *sharding.Map) (string, error) {
	slots, widest := make(map[sharding.NodeID]int), 0
	for _, n := range m.Nodes {
		slots[n.ID] = 0
	}
	for _, g := range m.Groups {
		widest = max(widest, g.Range.Slots())
		for _, id := range g.Replicas {
			slots[id] += g.Range.Slots()
		}
	}
	sorted := slices.Sorted(maps.Values(slots))
	least, most := sorted[0], sorted[len(sorted)-1]
	if most-least > widest {
		return "", fmt.Errorf("the nodes have %v, want a difference of at most %d", slots, widest)
	}
	return fmt.Sprintf("%d to %d of %d", least, most, sharding.Slots), nil
}

// Err returns the failed checks; nil if there are none.
func (r *DemoResult) Err() error { return failures(r.Checks) }

// Text returns the checks and the main figures as text for a terminal.
func (r *DemoResult) Text() string {
	var b strings.Builder
	b.WriteString(checksText(r.Checks))
	first, last := r.adds[0].Begin, r.adds[len(r.adds)-1].End
	fmt.Fprintf(&b, "\n%-16s %8s %10s %10s %10s\n", "", "keys/s", "p50", "p99", "longest")
	for _, period := range []struct {
		name       string
		begin, end int64
	}{
		{fmt.Sprintf("%d nodes", demoFounders), 0, first},
		{"while growing", first, last},
		{fmt.Sprintf("%d nodes", demoFounders+len(r.adds)), last, r.length},
	} {
		calls := slices.DeleteFunc(slices.Clone(r.calls), func(op Operation) bool { return op.Return < period.begin })
		all := intervals(calls, period.end, 1)[0]
		const precision = 100 * time.Microsecond
		fmt.Fprintf(&b, "%-16s %8.0f %10v %10v %10v\n", period.name, float64((all.reads+all.writes)*demoBatch)/time.Duration(period.end-period.begin).Seconds(),
			all.p50.Round(precision), all.p99.Round(precision), all.max.Round(precision))
	}
	b.WriteString("The load is fixed: all nodes share this machine's processors, so more nodes cannot serve more.\n")
	return b.String()
}
