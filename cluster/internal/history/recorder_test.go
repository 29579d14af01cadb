package history

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/sharding"
)

// reportOf returns the report of a node that serves one request per step.
func reportOf(node sharding.NodeID, newest uint64) *report {
	t := &report{node: node, newest: newest}
	for range min(newest, reportSteps) {
		l := Load{Nodes: 1, Disk: newest}
		l.Took[Reads][3] = 5
		t.steps = append(t.steps, l)
	}
	return t
}

// TestHistoryHasNoGaps checks that the load has no gaps although nodes report at different times
// and packets are lost.
func TestHistoryHasNoGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewRecorder()
		const steps = 2 * maxSteps
		offsets := map[sharding.NodeID]time.Duration{"n1": 0, "n2": StepTime / 2, "n3": StepTime - time.Millisecond}
		jitter := []time.Duration{0, 3 * time.Millisecond, time.Millisecond, 0, 2 * time.Millisecond}
		for node, offset := range offsets {
			go func() {
				start := time.Now().Add(offset)
				for i := uint64(1); i <= steps; i++ {
					time.Sleep(time.Until(start.Add(time.Duration(i)*StepTime + jitter[i%5])))
					if i%7 != 0 { // otherwise the packet is lost
						h.add(reportOf(node, i))
					}
				}
			}()
		}
		time.Sleep(steps*StepTime + StepTime - time.Microsecond)
		all, _ := h.Loads()
		if len(all) < maxSteps-2 {
			t.Errorf("got %d steps, want an hour", len(all))
		}
		for i, l := range all {
			if l.Nodes != 3 || l.Took[Reads][3] != 15 {
				t.Fatalf("step %d is %+v, want 3 nodes with 5 requests each", i, l)
			}
		}
		synctest.Wait()
		time.Sleep(time.Minute)

		// n1 returns, and counts its steps from 1 again.
		h.add(reportOf("n1", 1))
		all, _ = h.Loads()
		if got := all[0].Nodes; got != 1 {
			t.Errorf("got %d nodes in the newest step, want the one that has returned", got)
		}
		if got := all[4].Nodes; got != 0 {
			t.Errorf("got %d nodes in a step in which none reported", got)
		}
	})
}

// A report repeats earlier steps. They count once, even if its node has stalled for several steps.
func TestLateReportAddsStepsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewRecorder()
		for i, pause := range []time.Duration{StepTime, StepTime, 4 * StepTime, StepTime} {
			time.Sleep(pause)
			h.add(reportOf("n1", uint64(i+1)))
		}
		var total Load
		p, _ := h.snapshot()
		for i := range p.steps {
			total.add(&p.steps[i])
		}
		if got := total.Took[Reads][3]; got != 4*5 {
			t.Errorf("got %d requests, want 5 in each of 4 steps", got)
		}
	})
}
