package history

import (
	"testing"
	"testing/synctest"
	"time"
)

// The loads of single nodes add up to that of the cluster, although packets are lost and a node stops.
func TestLoadsOfSingleNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewRecorder()
		const steps, silent = 2 * maxSteps, 100
		for i := uint64(1); i <= steps; i++ {
			time.Sleep(StepTime)
			h.add(reportOf("n1", i))
			if i%7 != 0 && i <= steps-silent {
				h.add(reportOf("n2", i))
			}
		}
		time.Sleep(time.Second)
		all, ended := h.Loads()
		n1, ended1 := h.LoadsOf("n1")
		n2, _ := h.LoadsOf("n2")
		unknown, _ := h.LoadsOf("n3")
		if len(all) < maxSteps-2 || len(n1) != len(all) || !ended1.Equal(ended) {
			t.Fatalf("got %d steps until %v, want the cluster's hour: %d until %v", len(n1), ended1, len(all), ended)
		}
		for i := range all {
			sum := n1[i]
			sum.add(&n2[i])
			if sum != all[i] || n1[i].Nodes != 1 || (n2[i].Nodes == 0) != (i < silent) || unknown[i] != (Load{}) {
				t.Fatalf("%d steps ago: got %+v and %+v, and %+v for the cluster", i, n1[i], n2[i], all[i])
			}
		}
		if kept := len(h.byNode["n1"]); kept > maxSteps {
			t.Errorf("%d steps are kept, want one hour", kept)
		}
		time.Sleep(time.Hour)
		h.add(reportOf("n3", 1))
		if kept := len(h.byNode); kept != 1 {
			t.Errorf("%d nodes are kept, want only the one that reported in the last hour", kept)
		}
	})
}
