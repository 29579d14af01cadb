package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cmd/internal/status"
	"github.com/manykv/manykv/internal/kube"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/sharding"
)

// Stopping a pod
//
// A node could stop as soon as it gets SIGTERM. But kube-proxy still sends it new connections for a moment, and a
// StatefulSet stops a pod even while another one is down. So a pod serves for stopDelay, and then for as long as a
// shard needs it. If that outlasts the grace period, the kubelet kills it.
//
// Pods that stop at the same time need no lock. The endpoints of the headless Service say which pods are terminating,
// and each pod derives the same order from them. stopDelay gives the others time to see a pod there before it stops.

const (
	// stopDelay is how long a pod serves in any case, so that Kubernetes can remove it from the Service.
	stopDelay = 5 * time.Second
	// stopPoll is the pause between two checks of whether a pod may stop.
	stopPoll = time.Second
	// stopChecks is how many checks in a row must allow the stop. If two pods allow themselves to stop because their
	// views differ, the later one sees in its next check that the other is stopping.
	stopChecks = 2
	// doubtTimeout is how long a pod serves while it cannot tell whether waiting helps. It covers an election. With
	// StopTimeout and drainTimeout, it stays below the 30 s that the chart allows after a failed liveness probe.
	doubtTimeout = 12 * time.Second
	// viewTimeout bounds a view of the cluster: a node that hangs costs 2 s for the map and 2 s for its status.
	viewTimeout = 5 * time.Second
	// waitLogEvery is how often a waiting pod logs why it waits.
	waitLogEvery = time.Minute
)

// stopAction is what a pod that was told to stop does after a check.
type stopAction int

const (
	stopInDoubt stopAction = iota // serve, but only for doubtTimeout
	stopLater                     // serve, because a shard needs the node
	stopSafely                    // stop, if stopChecks agree
	stopAnyway                    // stop after stopDelay, because waiting cannot help
	stopNow                       // stop without a delay, because no pod will be left to take the clients
)

// stopDecision is the result of a check.
type stopDecision struct {
	action stopAction
	reason string // for the log; empty if the stop is safe
}

// awaitStop returns when the pod may stop, or when its node has failed.
func (o *pod) awaitStop(ctx context.Context, node *cluster.Node) {
	if o == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-node.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	checker := &stopChecker{pod: o, member: func() bool { return node.Coordinator().Map() != nil }}
	o.serveUntilAllowed(ctx, checker.check)
}

// serveUntilAllowed repeats a check until it allows the stop, or ctx ends.
func (o *pod) serveUntilAllowed(ctx context.Context, check func(context.Context) stopDecision) {
	began := time.Now()
	lastNeeded := began
	logging := rate.Sometimes{Interval: waitLogEvery}
	for safe := 0; ; {
		delayed := time.Since(began) >= stopDelay // before the check, which must not be older than the delay
		d := check(ctx)
		safe++
		if d.action != stopSafely {
			safe = 0
		}
		switch {
		case d.action == stopNow, delayed && safe >= stopChecks:
			return
		case d.action == stopAnyway, d.action == stopInDoubt && time.Since(lastNeeded) >= doubtTimeout:
			o.logger.Info("the node stops without waiting for other nodes", "because", d.reason)
			wait.For(ctx, stopDelay-time.Since(began))
			return
		case d.action == stopLater:
			lastNeeded = time.Now()
			logging.Do(func() {
				o.logger.Warn("the node keeps serving until it can stop safely, or its grace period ends", "because", d.reason,
					"do", "repair what 'manykv status' reports, or delete all pods to accept an outage")
			})
		}
		if !wait.For(ctx, stopPoll) {
			return
		}
	}
}

// stopChecker decides whether a pod may stop.
type stopChecker struct {
	*pod
	member func() bool // whether the node has a map
	// terminating holds the pods that were being deleted at the last answer of the API. A pod that has begun to wait
	// keeps waiting while the API is down.
	terminating []sharding.NodeID
}

func (c *stopChecker) check(ctx context.Context) stopDecision {
	set, err := c.readSet(ctx)
	switch {
	case errors.Is(err, kube.ErrNotFound), errors.Is(err, kube.ErrForbidden):
		// An uninstall deletes the Role too. This is not stopAnyway, because one such answer may be wrong: see goneAfter.
		return stopDecision{action: stopSafely}
	case err != nil:
	case set.Replicas == 0:
		return stopDecision{action: stopNow}
	case !set.Has(c.ordinal), set.Replicas < cluster.MinStaying:
		return stopDecision{stopAnyway, fmt.Sprintf("the StatefulSet is scaled to %d", set.Replicas)}
	}
	if !c.member() {
		return stopDecision{stopAnyway, "it is not a member of a cluster"}
	}
	asking, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	v, viewErr := c.view(asking)
	if viewErr != nil {
		return stopDecision{stopInDoubt, "the state of the cluster is unknown: " + viewErr.Error()}
	}
	if err == nil {
		c.readTerminating(ctx, set) // last, because a view can take seconds
	}
	return decideStop(v, c.name(), c.terminating)
}

// readTerminating updates terminating, in the order in which the pods may stop: like a rollout, from the highest ordinal.
func (c *stopChecker) readTerminating(ctx context.Context, set kube.StatefulSet) {
	ctx, cancel := context.WithTimeout(ctx, replicasTimeout)
	defer cancel()
	endpoints, err := c.kube.Endpoints(ctx, set.Service)
	if err != nil {
		return // the last answer stands
	}
	var pods []sharding.NodeID
	for _, e := range endpoints {
		if e.Terminating {
			pods = append(pods, sharding.NodeID(e.Pod))
		}
	}
	slices.SortFunc(pods, func(a, b sharding.NodeID) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(b, a)) })
	c.terminating = slices.Compact(pods) // a pod has an endpoint for each IP version
}

// decideStop decides for the node self. The terminating pods are in the order in which they may stop.
func decideStop(v *status.View, self sharding.NodeID, terminating []sharding.NodeID) stopDecision {
	serving := v.Serving()
	stays := func(id sharding.NodeID) bool { return !slices.Contains(terminating, id) }
	if len(serving) > 1 && !slices.ContainsFunc(serving, stays) {
		return stopDecision{stopAnyway, "all pods that serve are being deleted"}
	}
	// A pod that has to wait lets later ones pass. It may be waiting for the restart of one of them.
	var gone []sharding.NodeID
	for _, id := range terminating {
		if id == self {
			break
		}
		if len(v.ShardsNeeding(id, gone)) == 0 {
			gone = append(gone, id)
		}
	}
	shards := v.ShardsNeeding(self, gone)
	switch {
	case len(shards) > 0 && stays(self):
		return stopDecision{stopInDoubt, "its pod is not known to be terminating, so Kubernetes may only restart the container"}
	case len(shards) > 0 && len(gone) > 0:
		return stopDecision{stopLater, fmt.Sprintf("the pods %v stop first, and %d shards would then lose their majority", gone, len(shards))}
	case len(shards) > 0:
		return stopDecision{stopLater, fmt.Sprintf("%d shards would lose their majority (%s)", len(shards), v.Verdict.Summary)}
	case v.LacksLeader(self), !slices.Contains(serving, self):
		return stopDecision{stopInDoubt, "the node or one of its shards does not serve anyway (" + v.Verdict.Summary + ")"}
	}
	return stopDecision{action: stopSafely}
}
