package history

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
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

// A node that restarts gets the load of each node from a peer, also that of a dead node, and continues it without a gap.
func TestLoadsOfSingleNodesSurviveARestart(t *testing.T) {
	for _, steps := range []uint64{30, 2 * maxSteps} {
		for _, wait := range []time.Duration{time.Second, 4 * time.Second, 6 * time.Second} {
			synctest.Test(t, func(t *testing.T) { restartAfter(t, steps, wait) })
		}
	}
}

// restartAfter starts a second recorder after so many steps, and lets it wait for the answer to its request.
func restartAfter(t *testing.T, steps uint64, wait time.Duration) {
	const silent = 10
	old := NewRecorder()
	for i := uint64(1); i <= steps; i++ {
		time.Sleep(StepTime)
		old.add(reportOf("n2", i))
		if i <= steps-silent {
			old.add(reportOf("n3", i))
		}
	}

	time.Sleep(2 * time.Second)
	fresh := NewRecorder()
	const later = 6
	go func() {
		time.Sleep(3 * time.Second)
		for i := steps + 1; i <= steps+later; i++ {
			fresh.add(reportOf("n2", i))
			old.add(reportOf("n2", i))
			time.Sleep(StepTime)
		}
	}()
	testkit.Must(t, fresh.Import(old.Export()))
	if fresh.Answer() != nil {
		t.Error("a node answers although it lacks the load itself")
	}
	time.Sleep(wait)
	request, _ := fresh.Request("n1")
	if asker, err := old.Receive(request); asker != "n1" || err != nil {
		t.Fatalf("got a request from %q, %v; want n1", asker, err)
	}
	_, err := fresh.Receive(old.Answer())
	testkit.Must(t, err)
	if request, _ := fresh.Request("n1"); request != nil {
		t.Error("the node asks again after the answer")
	}

	time.Sleep(later*StepTime - wait + 4*time.Second)
	for node, newest := range map[sharding.NodeID]uint64{"n2": steps + later, "n3": steps - silent} {
		loads, _ := fresh.LoadsOf(node)
		loads = slices.DeleteFunc(loads, func(l Load) bool { return l.Nodes == 0 })
		if want := int(min(newest, maxSteps-2*silent)); len(loads) < want {
			t.Fatalf("after %d steps and %v: got %d steps of %s, want at least %d", steps, wait, len(loads), node, want)
		}
		if loads[0].Disk != newest {
			t.Errorf("after %d steps and %v: the newest step of %s is %d, want %d", steps, wait, node, loads[0].Disk, newest)
		}
	}
	n2, _ := fresh.LoadsOf("n2")
	if i := slices.IndexFunc(n2, func(l Load) bool { return l.Nodes != 1 }); i >= 0 {
		t.Errorf("after %d steps and %v: n2 has a gap %d steps ago", steps, wait, i)
	}
}
