//go:build linux

package jepsen

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/nemesis"
	"github.com/manykv/manykv/jepsen/report"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
)

// TestLinearizable reads and writes a few keys from many clients while nodes are killed and
// paused, and checks that every key's history is linearizable.
func TestLinearizable(t *testing.T) {
	t.Parallel()
	s := cmp.Or(*seed, uint64(time.Now().UnixNano()))
	t.Logf("seed %d: -args -ops %d -seed %d", s, *calls, s)
	h := startNodes(t)
	run := h.newRun(s)
	run.execute(t)

	operations := run.history.Operations()
	verdict := check.Linearizable(operations)
	t.Logf("%d operations on %d keys in %v, checked in %v; %d faults\n%s", verdict.Operations, verdict.Keys,
		run.took.Round(time.Millisecond), verdict.Took.Round(time.Millisecond), len(run.faults), run.tally)
	probes, _ := run.prober.Records()
	for _, recovery := range (&report.Run{Faults: run.faults, Probes: probes}).Recovery() {
		t.Log(recovery)
	}
	if !slices.ContainsFunc(run.faults, func(f nemesis.Record) bool { return f.Kind == nemesis.KillAll }) {
		t.Errorf("faults were %v, want %q among them", run.faults, nemesis.KillAll)
	}
	run.evidence(t, operations, slices.Concat(verdict.Broken, verdict.Undecided))
	testkit.Must(t, errors.Join(verdict.Err(), check.Versions(operations)))
	t.Log("linearizable")
}

// faultRun is a run of clients while a nemesis kills and pauses nodes.
type faultRun struct {
	h        *harness
	seed     uint64
	history  *check.History
	tally    *workload.Tally
	workload *workload.Registers
	nemesis  *nemesis.Nemesis
	prober   *testbed.Prober
	final    []workload.Route
	faults   []nemesis.Record
	took     time.Duration
}

func (h *harness) newRun(s uint64) *faultRun {
	h.t.Helper()
	r := &faultRun{h: h, seed: s, history: check.NewHistory(), tally: workload.NewTally()}
	r.prober = h.prober(r.history)
	asking := h.client(false)
	r.nemesis = &nemesis.Nemesis{
		Nodes: h.nodes, Now: r.history.Now, Seed: s, Leaders: testbed.LeadersBy(asking),
		First: nemesis.KillAll,
	}
	r.workload = &workload.Registers{History: r.history, Tally: r.tally, Seed: s, Calls: *calls}
	for i := range registerWorkers {
		routes := []workload.Route{h.routed()}
		if i%2 == 1 {
			routes = h.throughEach()
		}
		r.workload.Workers = append(r.workload.Workers, routes)
	}
	r.workload.AddLeaderReads([]workload.Route{h.routed()}, h.throughEach())
	r.final = append(h.throughEach(), h.routed())
	return r
}

// execute runs clients and faults until the clients have made their calls. It then waits for
// the cluster to recover, and reads all keys again on every route.
func (r *faultRun) execute(t *testing.T) {
	t.Helper()
	began := time.Now()
	ctx, stop := context.WithCancel(t.Context())
	var background sync.WaitGroup
	background.Go(func() { r.prober.Run(ctx) })
	var err error
	r.faults, err = r.h.underFaults(r.nemesis, faultedWork{
		run: r.workload.Run, calls: *calls,
		begun: func() bool { return len(r.history.Operations()) > 0 },
		hit:   func() bool { return true },
	})
	stop()
	background.Wait()
	if err != nil {
		r.evidence(t, r.history.Operations(), nil)
		t.Fatal(err)
	}
	healing, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	if err := r.prober.Await(healing); err != nil {
		t.Errorf("%v after the last fault: %v", waitLimit, err)
	}
	for _, route := range r.final {
		if err := r.workload.ReadAll(healing, route); err != nil {
			t.Error(err)
		}
	}
	r.took = time.Since(began)
}

// evidence writes files that explain the run, and that are kept with the logs.
func (r *faultRun) evidence(t *testing.T, operations []check.Operation, keys []string) {
	t.Helper()
	file := func(name string) string {
		path := filepath.Join(r.h.dir, name)
		r.h.files = append(r.h.files, path)
		return path
	}
	about, err := json.MarshalIndent(map[string]any{"seed": r.seed, "ops": *calls, "broken": keys, "faults": r.faults}, "", "  ")
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(file("run.json"), about, 0o644))
	testkit.Must(t, check.WritePlain(file("history.jsonl"), operations))
	pictures, err := check.SaveBroken(r.h.dir, operations, keys)
	testkit.Must(t, err)
	for _, name := range pictures {
		file(name)
	}
	if len(keys) > 0 {
		file(check.BrokenFile)
	}
}
