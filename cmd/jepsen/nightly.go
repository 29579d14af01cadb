//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/nemesis"
)

type runKind struct {
	name string
	set  func(o *options)
}

var runKinds = []runKind{
	{"mixed", func(*options) {}},
	{"no truncation of logs", func(o *options) { o.journalMiB = 0 }},
	{"five nodes", func(o *options) { o.Nodes = 5 }},
	{"growth", func(o *options) {
		o.Faults = []string{
			nemesis.Split, nemesis.SplitCrash, nemesis.AddNode, nemesis.RemoveNode, nemesis.KillLeader, nemesis.KillAll, nemesis.Pause,
			nemesis.Halves, nemesis.Isolate, nemesis.OneWay, nemesis.PowerOne, nemesis.PowerAll, nemesis.SlowSync, nemesis.FlippedBits,
		}
	}},
	{"health", func(o *options) {
		o.Faults = []string{
			nemesis.SlowProcessor, nemesis.SlowDisk, nemesis.SlowLink, nemesis.Drain, nemesis.LastingDeath, nemesis.DamagedTables,
			nemesis.DamagedJournals, nemesis.KillLeader, nemesis.Isolate, nemesis.PowerOne, nemesis.PowerAll,
		}
	}},
	{"power cuts", func(o *options) { o.Faults = []string{nemesis.PowerAll} }},
	{"disks", func(o *options) {
		o.Faults, o.AtOnce = []string{nemesis.PowerAll, nemesis.PowerOne, nemesis.PowerSlow, nemesis.WriteError, nemesis.SyncError, nemesis.DiskFull, nemesis.AllFill, nemesis.SlowSync, nemesis.Throttled, nemesis.HungSync, nemesis.FlippedBits}, 2
	}},
	{"limits", func(o *options) {
		o.Faults = []string{nemesis.CrashAtLimits, nemesis.OneFullAtLimits, nemesis.AllFullAtLimits, nemesis.KillLeader, nemesis.PowerAll, nemesis.Isolate}
	}},
	{"network", func(o *options) {
		o.Faults = []string{nemesis.Halves, nemesis.Isolate, nemesis.Bridge, nemesis.OneWay, nemesis.Flapping, nemesis.Latency, nemesis.Loss, nemesis.Reorder, nemesis.Corrupt, nemesis.SlowLinks}
	}},
	{"crashes", func(o *options) {
		o.Faults = []string{nemesis.CrashPoint, nemesis.KillAll, nemesis.KillLeader, nemesis.Pause, nemesis.PauseTwo, nemesis.Rolling}
	}},
	{"clocks", func(o *options) {
		o.Faults = []string{
			nemesis.ClockJump, nemesis.ClockOutage, nemesis.WrongRestart, nemesis.StepAndReboot, nemesis.Sleep,
			nemesis.KillAll, nemesis.KillLeader, nemesis.Pause,
		}
	}},
	{"transactions", func(o *options) { o.Tasks = []string{"transactions"} }}, // so all nodes have default settings
	{"one leader at a time", func(o *options) {
		o.Faults, o.AtOnce = []string{nemesis.KillLeader, nemesis.Isolate}, 1
	}},
}

type totals struct {
	runs, failed, operations, faults, powerCuts, splits, added int
}

func nightlyCommand() *cobra.Command {
	o := options{AtOnce: 3}
	var hours float64
	var only string
	cmd := &cobra.Command{
		Use:   "nightly",
		Short: "Make different kinds of runs in turn, for hours",
		Long: `Make different kinds of runs in turn: mixed faults, logs that are never truncated, five
nodes, growth, health, power cuts, disks, calls at the limits, the network, crashes at named places,
clocks, Redis transactions alone, one leader at a time. Only failed runs keep their histories
and data. The last line has the totals.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			kinds, err := o.kindsOfRuns(only)
			if err != nil {
				return err
			}
			return o.nightly(cmd.Context(), kinds, time.Duration(hours*float64(time.Hour)))
		},
	}
	f := cmd.Flags()
	f.Float64Var(&hours, "hours", 8, "total duration in hours")
	f.StringVar(&only, "only", "", "make only this `kind` of run, such as growth")
	f.DurationVar(&o.Length, "time", 5*time.Minute, "how long to inject faults in one run")
	f.IntVar(&o.Pace, "pace", 800, "maximum calls per second of the task registers")
	f.Uint64Var(&o.Seed, "seed", 0, "seed of the first run, which the following runs increment; 0: a new one")
	f.StringVar(&o.dir, "dir", "", "`directory` for the reports (default: jepsen-runs/nightly-TIME)")
	return cmd
}

// kindsOfRuns returns the kind with a name, or all kinds for "". It spares the build of releases that no run needs.
func (o *options) kindsOfRuns(only string) ([]runKind, error) {
	if only == "" {
		return runKinds, nil
	}
	var names []string
	for _, kind := range runKinds {
		if kind.name == only {
			kind.set(o)
			return []runKind{kind}, nil
		}
		names = append(names, kind.name)
	}
	return nil, fmt.Errorf("unknown kind of run %q, want one of %q", only, names)
}

func (o *options) nightly(ctx context.Context, kinds []runKind, length time.Duration) error {
	if err := o.series(ctx, "nightly"); err != nil {
		return err
	}
	o.chooseSeed()
	var all totals
	for i, began := 0, time.Now(); time.Since(began) < length; i++ {
		if err := o.nightRun(ctx, kinds[i%len(kinds)], o.Seed+uint64(i), &all); err != nil {
			return err
		}
	}
	fmt.Printf("%d runs, %d failed; %d client operations checked, %d faults, %d power cuts of the whole cluster, %d splits, %d nodes added\n",
		all.runs, all.failed, all.operations, all.faults, all.powerCuts, all.splits, all.added)
	if all.failed > 0 {
		return errVerdict
	}
	return nil
}

// nightRun makes one run and adds it to the totals.
func (o *options) nightRun(ctx context.Context, kind runKind, seed uint64, all *totals) error {
	one := *o
	one.Seed = seed
	one.Nodes = 3
	one.journalMiB = 8
	kind.set(&one)
	result, failure, err := one.runInSeries(ctx, fmt.Sprintf("%04d", seed))
	if err != nil {
		return err
	}
	all.runs++
	if failure != nil {
		all.failed++
		fmt.Printf("seed %d, %s: FAIL: %v\n", seed, kind.name, failure)
		return nil
	}
	all.operations += result.Operations
	all.faults += len(result.Faults)
	if g := result.Growth; g != nil {
		all.splits, all.added = all.splits+g.Splits, all.added+g.Added
	}
	for _, f := range result.Faults {
		if f.Kind == nemesis.PowerAll {
			all.powerCuts++
		}
	}
	fmt.Printf("seed %d, %s: %s\n", seed, kind.name, result.Verdict())
	if result.Err() != nil {
		all.failed++
		return result.Save(one.dir)
	}
	return errors.Join(result.Save(one.dir), os.RemoveAll(one.Dir), os.Remove(filepath.Join(one.dir, check.HistoryFile)))
}
