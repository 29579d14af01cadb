//go:build linux

package jepsen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/nemesis"
	"github.com/manykv/manykv/jepsen/report"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/sharding"
)

// checkRestores checks the archive of the task backup, and stops its backup process.
func (r *run) checkRestores(ctx context.Context) {
	const restoresTime = 10 * time.Minute // an archive can have some GiB
	ctx, cancel := context.WithTimeout(ctx, restoresTime)
	defer cancel()
	if task, ok := r.tasks[backupTask].(*workload.Backup); ok {
		figures, err := task.CheckArchive(ctx, r.clients[0], r.disturbances())
		name := backupTask + ": restores"
		if errors.Is(err, check.ErrLowCoverage) {
			name = backupTask + ": coverage"
		}
		r.check(name, err, figures)
	}
}

// disturbances returns the faults that can contribute to a gap in a continuous backup.
func (r *run) disturbances() (all []check.Disturbance) {
	began := time.Now().Add(-time.Duration(r.history.Now()))
	for _, f := range r.faults {
		d := check.Disturbance{Name: f.Kind}
		d.From, d.To = began.Add(time.Duration(f.Begin)), began.Add(time.Duration(f.End))
		switch f.Kind {
		case nemesis.Drain, nemesis.AddNode, nemesis.RemoveNode, nemesis.Split, nemesis.Renewal, nemesis.ChangeCA, nemesis.ClockJump:
			continue
		case nemesis.KillNode, nemesis.KillLeader, nemesis.Rolling, nemesis.Exchange, nemesis.CrashPoint, nemesis.SplitCrash,
			nemesis.CopiedDir, nemesis.PowerOne, nemesis.WriteError, nemesis.SyncError, nemesis.FlippedBits, nemesis.LastingDeath,
			nemesis.Pause:
			d.Effect = check.Failover
		case nemesis.KillMajority, nemesis.KillAll, nemesis.ClockOutage, nemesis.PowerAll, nemesis.PowerSlow, nemesis.AllJournals, nemesis.CrashAtLimits,
			nemesis.DamagedJournals, nemesis.DamagedTables, nemesis.WrongRestart, nemesis.StepAndReboot:
			d.Effect = check.Outage
		default:
			d.Effect = check.Obstruction
		}
		all = append(all, d)
	}
	return all
}

// checkFinalState makes each task check all of its data again, through each route.
func (r *run) checkFinalState(ctx context.Context) {
	const timePerRoute = 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(r.cluster.Nodes)+1)*timePerRoute)
	defer cancel()
	if r.registers != nil {
		routes, err := r.routes(ctx, "registers")
		for _, route := range routes {
			err = errors.Join(err, r.registers.ReadAll(ctx, route))
		}
		r.check("registers: final reads", err, "every key was read on every route")
		r.checkBatches()
	}
	for name, task := range r.tasks {
		routes, err := r.routes(ctx, name)
		if err == nil {
			err = workload.Judge(ctx, task, routes)
		}
		r.check(name+": final state", err, task.String())
		if expiry, ok := task.(*workload.Expiry); ok {
			figures, err := expiry.CheckLateness(r.mayProlongTTLs)
			r.check(name+": not late", err, figures)
		}
	}
}

// mayProlongTTLs reports whether the faults in a span of time can keep a shard from counting an outage. That takes a power
// cut just after an election, or a wrong clock beside another fault, which keeps a third clock away.
func (r *run) mayProlongTTLs(from, to time.Time) bool {
	began := time.Now().Add(-time.Duration(r.history.Now()))
	faults, suspect := 0, false
	for _, f := range r.faults {
		if began.Add(time.Duration(f.Begin)).Before(to) && began.Add(time.Duration(f.End)).After(from) {
			faults++
			suspect = suspect || slices.Contains([]string{nemesis.ClockJump, nemesis.ClockOutage, nemesis.PowerOne, nemesis.PowerAll}, f.Kind)
			if f.Kind == nemesis.PowerSlow { // slow syncs cause elections
				return true
			}
		}
	}
	return suspect && faults > 1
}

// checkBatches checks that enough batches of swaps and increments have succeeded.
func (r *run) checkBatches() {
	const minInLongRun = 100
	minOK := 0
	if r.cfg.Length >= longRun && r.cfg.Pace >= runPace {
		minOK = minInLongRun
	}
	summary, err := r.tally.CheckBatches(minOK)
	r.check("registers: enough batches", err, summary)
}

// judge stops the nodes, judges the history, and completes the result.
func (r *run) judge(ctx context.Context, result *report.Run) {
	last := r.lastMap(ctx)
	r.check("nodes stopped cleanly", errors.Join(r.closeClients(0), r.cluster.Stop()), "every node exited with status 0 on SIGTERM, and none unexpectedly")
	r.check("no unexpected damage", r.cluster.UnexpectedDamage(), "nodes logged damage only after a fault had caused some")
	operations := r.history.Operations()
	resolved, note := r.resolve(ctx, last, operations)
	result.Faults = r.faults
	result.Skipped = r.nemesis.Skipped()
	result.Growth = r.growth
	result.Probes, result.Samples = r.prober.Records()
	recoveries, err := result.CheckRecoveries()
	r.check("writes resume within the bound", err, recoveries)
	result.History = resolved
	result.Calls = r.tally.String()
	result.Operations = len(operations)
	if r.cfg.hasTask("registers", httpTask, typeScriptTask, pythonTask) {
		v := check.Linearizable(resolved)
		result.Broken = slices.Concat(v.Broken, v.Undecided)
		r.check("registers: linearizable", v.Err(), fmt.Sprintf("%d operations on %d keys, checked in %v; %s", v.Operations, v.Keys, v.Took.Round(time.Millisecond), note))
		r.check("registers: versions", check.Versions(resolved), "each value had the same version in all reads")
	}
	if task, ok := r.tasks[transactionsTask].(*workload.Transactions); ok {
		figures, err := task.Check(r.cfg.Dir)
		r.check(transactionsTask+": strictly serializable", err, figures)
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
