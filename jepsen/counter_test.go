//go:build linux

package jepsen

import (
	"cmp"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/fault"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
)

const counterCallers = 8

// TestExactlyOnce increments counters while nodes are killed and paused, and retries
// increments until their outcome is known. The sum must be exact.
func TestExactlyOnce(t *testing.T) {
	t.Parallel()
	s := cmp.Or(*seed, uint64(time.Now().UnixNano()))
	t.Logf("seed %d: -args -increments %d -seed %d", s, *increments, s)
	h := startNodes(t)
	running, firstDone := context.WithCancel(t.Context())
	defer firstDone()
	nemesis := &fault.Nemesis{Nodes: h.nodes, Now: check.NewHistory().Now, Seed: s, Leaders: testbed.LeadersBy(h.client(false)), First: fault.KillAll, FirstDone: firstDone}
	counters := &workload.Counters{Access: h.access(), Callers: counterCallers, Increments: *increments}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var (
		background sync.WaitGroup
		nemesisErr error
	)
	background.Go(func() { _, nemesisErr = nemesis.Run(ctx) })
	began := time.Now()
	err := counters.Run(ctx, running)
	took := time.Since(began)
	stop()
	background.Wait()
	testkit.Must(t, err)
	testkit.Must(t, nemesisErr)

	healing, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	testkit.Must(t, h.prober(check.NewHistory()).Await(healing))
	testkit.Must(t, workload.Judge(healing, counters, append(h.throughEach(), h.routed())))
	faults, _ := nemesis.Progress()
	t.Logf("%v; %v, %d faults", counters, took.Round(time.Millisecond), faults)
	if faults == 0 || counters.Again() == 0 {
		t.Error("without a fault and an increment of unknown outcome, the run proves nothing")
	}
}
