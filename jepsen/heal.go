//go:build unix

package jepsen

import (
	"context"
	"fmt"
	"time"
)

// heal waits until the cluster has recovered from all faults, and checks that it does.
func (r *run) heal(ctx context.Context) {
	asking := r.clients[0]
	whole := func(ctx context.Context) error { return Whole(ctx, asking) }
	type state struct {
		name   string
		within time.Duration
		await  func(context.Context) error
	}
	states := []state{{"every shard accepts writes", healTime, r.prober.Await}}
	if len(r.cfg.layoutFaults()) > 0 {
		states = append(states, state{"splits and moves are complete", layoutTime, r.settle})
	}
	states = append(states, []state{
		{"every node has caught up", catchUpTime, whole},
		{"every node uses its newest certificate", catchUpTime, func(ctx context.Context) error {
			return r.cluster.certificates.inUse(ctx, asking, r.cluster.Nodes)
		}},
		{"the cluster has the newest format version", catchUpTime, func(ctx context.Context) error {
			return r.cluster.rise(ctx, asking, r.cluster.Nodes, whole)
		}},
		{"replicas are identical", catchUpTime, func(ctx context.Context) error { return SameHashes(ctx, asking) }},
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
