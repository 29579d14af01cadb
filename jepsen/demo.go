//go:build linux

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
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/fault"
	"github.com/manykv/manykv/jepsen/report"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Demo grows a cluster on loopback under a steady load, without faults. All fields are required.
type Demo struct {
	Program testbed.Program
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

// demoRun is a demo in progress.
type demoRun struct {
	Demo
	cluster *testbed.Cluster
	client  *client.Client
	history *check.History
	result  report.Demo
}

// Run runs the demo. An error means that the cluster did not grow; failed checks are in the result.
func (d Demo) Run(ctx context.Context) (_ *report.Demo, err error) {
	if d.Nodes <= demoFounders || d.Nodes > sharding.NodeLimit || d.Step <= 0 || d.Pace < 1 {
		return nil, fmt.Errorf("%d nodes, a step of %v and a pace of %d: want %d to %d nodes, and both others above 0",
			d.Nodes, d.Step, d.Pace, demoFounders+1, sharding.NodeLimit)
	}
	r := &demoRun{Demo: d, result: report.Demo{Founders: demoFounders, BatchKeys: workload.SteadyBatch, ValueBytes: workload.SteadyValue}}
	if r.cluster, err = testbed.Form(ctx, testbed.Setup{Program: d.Program, Dir: d.Dir, Nodes: demoFounders, Spares: d.Nodes - demoFounders}); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.cluster.Close()) }()
	if r.client, err = r.cluster.Dial(ctx, testbed.AnyNode); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.client.Close()) }()
	if err := testbed.CreateBucket(ctx, r.client, demoBucket, kv.BucketOptions{}); err != nil {
		return nil, err
	}
	bucket, err := r.client.Bucket(ctx, demoBucket)
	if err != nil {
		return nil, err
	}
	r.history = check.NewHistory()
	load := &workload.Steady{Bucket: bucket, Pace: d.Pace, History: r.history, Ledger: workload.NewLedger()}
	running, stop := context.WithCancel(ctx)
	all, growing := errgroup.WithContext(ctx)
	all.Go(func() error { load.Run(growing, running); return nil })
	all.Go(func() error { r.sample(growing, running); return nil })
	all.Go(func() error { defer stop(); return r.grow(growing) })
	if err := all.Wait(); err != nil {
		return nil, err
	}
	r.result.Calls = r.history.Operations()
	return &r.result, r.judge(ctx, load)
}

// grow starts and adds one node after the other.
func (r *demoRun) grow(ctx context.Context) error {
	config := filepath.Join(r.Dir, "operator.toml")
	if err := r.cluster.Certificates.WriteConfig(ctx, config, r.cluster.Nodes[0].Addr); err != nil {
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
	if _, err := testbed.AwaitSettled(within, r.client); err != nil {
		return err
	}
	wait.For(ctx, r.Step)
	r.result.Length = r.history.Now()
	return context.Cause(ctx)
}

// add starts a node and runs the only command that an operator needs, which returns when the node has its replicas.
func (r *demoRun) add(ctx context.Context, node *testbed.Node, config string) error {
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
	add := fault.Record{Kind: fault.AddNode, Nodes: []string{node.Name}, Detail: fmt.Sprintf("%d shards", len(m.Groups)), Begin: begin, End: r.history.Now()}
	r.result.Adds = append(r.result.Adds, add)
	fmt.Fprintf(r.Progress, "%6v  added %s in %v: %s\n", time.Duration(add.End).Round(time.Second), node.Name,
		time.Duration(add.End-begin).Round(100*time.Millisecond), add.Detail)
	return nil
}

// sample records the map until running ends.
func (r *demoRun) sample(ctx, running context.Context) {
	for ; running.Err() == nil; wait.For(running, sampleEvery) {
		if m, err := r.client.Nodes(ctx); err == nil {
			r.result.Samples = append(r.result.Samples, report.Sample{At: r.history.Now(), Layout: m})
		}
	}
}

// judge checks the calls, the data and the layout, and stops the nodes.
func (r *demoRun) judge(ctx context.Context, load *workload.Steady) error {
	m, err := r.client.Nodes(ctx)
	if err != nil {
		return err
	}
	keys, lost := load.Ledger.Audit(ctx, load.Bucket)
	var number error
	if want := sharding.ShardsPerNode * r.Nodes; len(m.Groups) != want || len(m.Nodes) != r.Nodes {
		number = fmt.Errorf("%d shards on %d nodes, want %d on %d", len(m.Groups), len(m.Nodes), want, r.Nodes)
	}
	shares, uneven := evenSlots(m)
	r.result.Checks = []report.Check{
		report.CheckOf("no call failed", load.Err(), fmt.Sprintf("%d calls of %d keys each", len(r.result.Calls), workload.SteadyBatch)),
		report.CheckOf("every acknowledged write can be read", lost, fmt.Sprintf("%d writes of %d keys", load.Ledger.Acknowledged(), keys)),
		report.CheckOf("there are two shards for each node", number, fmt.Sprintf("%d shards on %d nodes", len(m.Groups), len(m.Nodes))),
		report.CheckOf("each node has its share of slots", uneven, shares),
		report.CheckOf("nodes stopped cleanly", r.cluster.Stop(), "every node exited with status 0 on SIGTERM, and none unexpectedly"),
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
	smallest, largest := sorted[0], sorted[len(sorted)-1]
	if largest-smallest > widest {
		return "", fmt.Errorf("the nodes have %v, want a difference of at most %d", slots, widest)
	}
	return fmt.Sprintf("%d to %d of %d", smallest, largest, sharding.Slots), nil
}
