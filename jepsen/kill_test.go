//go:build linux

package jepsen

import (
	"context"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
)

const (
	writers = 4
	// roundWrites is the number of acknowledged writes before and after each fault.
	roundWrites = 500
	// resumeTime is the promised limit until all shards accept writes after a node was
	// killed. An election takes up to two timeouts of one second.
	resumeTime    = 5 * time.Second
	killAllRounds = 2
)

// load runs writers.
type load struct {
	t      *testing.T
	ledger *workload.Ledger
	stop   context.CancelFunc
	all    *errgroup.Group
}

// startLoad starts writers, half of them through single nodes.
func (h *harness) startLoad(ledger *workload.Ledger, name string) *load {
	h.t.Helper()
	running, stop := context.WithCancel(h.t.Context())
	l := &load{t: h.t, ledger: ledger, stop: stop, all: &errgroup.Group{}}
	for i := range writers {
		route := h.routed()
		if i%2 == 1 {
			route = h.through(i % nodeCount)
		}
		l.all.Go(func() error {
			return ledger.Write(h.t.Context(), running, route.Bucket, fmt.Sprintf("%s-%d", name, i), 0)
		})
	}
	return l
}

// await waits for n more acknowledged writes.
func (l *load) await(n int) {
	l.t.Helper()
	before := l.ledger.Acknowledged()
	testkit.EventuallyWithin(l.t, waitLimit, func() string {
		if got := l.ledger.Acknowledged() - before; got < n {
			return fmt.Sprintf("%d writes acknowledged, want %d", got, n)
		}
		return ""
	})
}

func (l *load) end() {
	l.t.Helper()
	l.stop()
	testkit.Must(l.t, l.all.Wait())
}

// audit checks every key that was ever written.
func (l *load) audit(route workload.Route) int {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), waitLimit)
	defer cancel()
	keys, err := l.ledger.Audit(ctx, route.Bucket)
	if err != nil {
		l.t.Errorf("via %s: %v", route.Name, err)
	}
	return keys
}

// TestKillAll repeatedly kills all nodes at once under load. No acknowledged write may be
// lost.
func TestKillAll(t *testing.T) {
	t.Parallel()
	h := startNodes(t)
	prober := h.prober(check.NewHistory())
	ledger := workload.NewLedger()
	for round := range killAllRounds {
		load := h.startLoad(ledger, fmt.Sprintf("r%d", round))
		load.await(roundWrites)
		testkit.Must(t, testbed.KillNodes(h.nodes...))
		load.end()
		for _, p := range h.nodes {
			testkit.Must(t, p.Start())
		}
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
		err := prober.Await(ctx)
		cancel()
		testkit.Must(t, err)
		took := time.Since(began)
		keys := load.audit(h.routed())
		t.Logf("round %d: all shards accept writes %v after the start; %d writes acknowledged so far, %d keys audited",
			round, took.Round(time.Millisecond), ledger.Acknowledged(), keys)
	}
}

// TestKillUnderLoad kills each node in turn, under load.
func TestKillUnderLoad(t *testing.T) {
	t.Parallel()
	h := startNodes(t)
	prober := h.prober(check.NewHistory())
	asking := h.client(false)
	ledger := workload.NewLedger()
	for _, p := range h.nodes {
		h.awaitWhole(asking)
		load := h.startLoad(ledger, p.Name)
		load.await(roundWrites)
		killed := time.Now()
		testkit.Must(t, testbed.Kill(p.Process))
		ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
		err := prober.Await(ctx)
		cancel()
		if err != nil {
			t.Fatalf("%v after node %s was killed: %v", waitLimit, p.Name, err)
		}
		took := time.Since(killed)
		load.await(roundWrites)
		load.end()
		testkit.Must(t, p.Start())
		keys := load.audit(h.routed())
		t.Logf("node %s killed: all shards accept writes after %v, want %v; %d writes acknowledged so far, %d keys audited",
			p.Name, took.Round(time.Millisecond), resumeTime, ledger.Acknowledged(), keys)
	}
}
