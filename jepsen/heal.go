//go:build linux

package jepsen

import (
	"context"
	"fmt"
	"time"

	"github.com/manykv/manykv/jepsen/nemesis"
	"github.com/manykv/manykv/jepsen/testbed"
)

const (
	// healTime is how long every shard may take to accept writes again once all faults are undone.
	healTime = 10 * time.Second
	// layoutTime is how long a cluster may take to complete all splits and moves.
	layoutTime = 3 * time.Minute
)

// heal waits until the cluster has recovered from all faults, and checks that it does.
func (r *run) heal(ctx context.Context) {
	if kinds := r.nemesis.HealthKinds(); kinds != nil {
		summary, err := nemesis.HealthSummary(kinds, r.faults)
		r.check("the cluster has healed itself", err, summary)
	}
	asking := r.clients[0]
	whole := func(ctx context.Context) error { return testbed.AwaitWhole(ctx, asking) }
	type state struct {
		name   string
		within time.Duration
		await  func(context.Context) error
	}
	states := []state{{"every shard accepts writes", healTime, r.prober.Await}}
	if len(r.cfg.layoutFaults()) > 0 || r.cfg.Spares > 0 {
		states = append(states, state{"splits and moves are complete", layoutTime, r.awaitLayout})
	}
	states = append(states, []state{
		{"every node has caught up", testbed.CatchUpTime, whole},
		{"every node uses its newest certificate", testbed.CatchUpTime, func(ctx context.Context) error {
			return r.cluster.Certificates.AwaitInUse(ctx, asking, r.cluster.Nodes)
		}},
		{"the cluster has the newest format version", testbed.CatchUpTime, func(ctx context.Context) error {
			return r.cluster.Upgrade(ctx, asking, r.cluster.Nodes, whole)
		}},
		{"replicas are identical", testbed.CatchUpTime, func(ctx context.Context) error { return testbed.SameHashes(ctx, asking) }},
	}...)
	for i, state := range states {
		began := time.Now()
		within, cancel := context.WithTimeout(ctx, state.within)
		err := state.await(within)
		cancel()
		r.check(state.name, err, fmt.Sprintf("after %v, within the limit of %v", time.Since(began).Round(time.Millisecond), state.within))
		if err != nil && i > 0 {
			return // what follows needs it
		}
	}
}

// awaitLayout waits until the changes of the layout are complete, and checks that there were some.
func (r *run) awaitLayout(ctx context.Context) error {
	last, err := testbed.AwaitSettled(ctx, r.clients[0])
	if err != nil {
		return err
	}
	err = r.nemesis.Retire(ctx)
	r.cluster.Nodes, r.cluster.Spares = r.nemesis.Nodes, r.nemesis.Spares
	growth := nemesis.GrowthOf(r.first, last, r.faults)
	r.growth = &growth
	r.check("the layout has changed", growth.Missing(r.cfg.layoutFaults()), growth.String())
	return err
}
