//go:build linux

package jepsen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/report"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/sharding"
)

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
			err = workload.Judge(ctx, task, routes)
		}
		r.check(name+": final state", err, task.String())
	}
	figures, err := r.leaks(ctx)
	r.check("no leaks", err, figures)
}

// judge stops the nodes, judges the history, and completes the result.
func (r *run) judge(ctx context.Context, result *report.Run) {
	last := r.lastMap(ctx)
	r.check("nodes stopped cleanly", errors.Join(r.closeClients(), r.cluster.Stop()), "every node exited with status 0 on SIGTERM, and none unexpectedly")
	operations := r.history.Operations()
	resolved, note := r.resolve(ctx, last, operations)
	result.Faults, result.Skipped, result.Growth, result.Probes = r.faults, r.nemesis.Skipped(), r.growth, r.prober.Succeeded()
	result.History, result.Calls, result.Operations = resolved, r.tally.String(), len(operations)
	if r.registers != nil {
		v := check.Linearizable(resolved)
		result.Broken = slices.Concat(v.Broken, v.Undecided)
		r.check("registers: linearizable", v.Err(), fmt.Sprintf("%d operations on %d keys, checked in %v; %s", v.Operations, v.Keys, v.Took.Round(time.Millisecond), note))
		r.check("registers: versions", check.Versions(resolved), "each value had the same version in all reads")
	}
	for _, t := range r.tasks {
		result.Operations += t.Done()
	}
	result.Checks = r.checks
	if result.Err() != nil {
		r.check("data kept", r.cluster.KeepData(ctx), "copies of the nodes' data")
		result.Checks = r.checks
	}
}

// lastMap returns the cluster's final map; nil if the run ended early, because the logs may then be incomplete.
func (r *run) lastMap(ctx context.Context) *sharding.Map {
	m, err := r.clients[0].Nodes(ctx)
	if err != nil || r.broken.Load() || testbed.Still(m) != nil {
		return nil
	}
	return m
}

// resolve returns the history without the sets and swaps that were certainly never
// committed, and a text with their number.
func (r *run) resolve(ctx context.Context, last *sharding.Map, operations []check.Operation) ([]check.Operation, string) {
	if last == nil {
		return operations, "writes of unknown outcome were not resolved, because the cluster has not recovered"
	}
	log := check.NewCommitLog(last)
	for _, node := range r.cluster.Nodes {
		if err := log.Read(ctx, r.cfg.Program.Path, node.Dir); err != nil {
			return operations, fmt.Sprintf("writes of unknown outcome were not resolved, because the log of %s cannot be read: %v", node.Name, err)
		}
	}
	return log.Resolve(operations)
}
