package server

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/coordinator"
)

// rebuildCheckEvery is how long the result of a check is reused, so that many probes cost no more than one.
const rebuildCheckEvery = time.Second

var errRebuilding = errors.New("the node is rebuilding a replica, so no other pod may be evicted")

// readiness returns the check behind /readyz.
//
// A disruption budget only counts ready pods, so a pod that rebuilds a replica must be unready to prevent evictions.
// But that also takes it out of the Service, although it can serve. So at most one pod is unready for this reason,
// and only while all others are ready. Otherwise, the budget is used up anyway.
func (o *pod) readiness(node *cluster.Node) func(context.Context) error {
	if o == nil {
		return node.Ready
	}
	var (
		mu      sync.Mutex // guards checked and unready
		checked time.Time
		unready bool
	)
	return func(ctx context.Context) error {
		if err := node.Ready(ctx); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		if time.Since(checked) >= rebuildCheckEvery {
			unready = o.blocksEvictions(ctx, node.Status().Shards)
			checked = time.Now()
		}
		if unready {
			return errRebuilding
		}
		return nil
	}
}

// blocksEvictions reports whether the pod with these replicas should be unready. If in doubt, it returns false.
func (o *pod) blocksEvictions(ctx context.Context, own []coordinator.ShardStatus) bool {
	// Usually the node's own replicas rule it out, and nobody has to be asked.
	if !slices.ContainsFunc(own, func(r coordinator.ShardStatus) bool { return r.Damage != nil || r.Received > 0 && !r.Voteless }) {
		return false
	}
	if !o.othersAreReady(ctx) {
		return false
	}
	v, err := o.view(ctx)
	return err == nil && slices.Index(v.Rebuilding(), o.name()) == 0
}

// othersAreReady reports whether the StatefulSet has other pods, and all of them are known to be in the Service.
func (o *pod) othersAreReady(ctx context.Context) bool {
	set, err := o.readSet(ctx)
	if err != nil {
		return false
	}
	endpoints, err := o.kube.Endpoints(ctx, set.Service)
	if err != nil {
		return false
	}
	ready := make(map[int]bool)
	for _, e := range endpoints {
		if ordinal, ok := ordinalIn(o.set, e.Pod); ok && ordinal != o.ordinal && set.Has(ordinal) && e.Serving && !e.Terminating {
			ready[ordinal] = true
		}
	}
	return len(ready) > 0 && len(ready) == set.Replicas-1
}
