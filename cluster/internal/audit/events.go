package audit

import (
	"github.com/manykv/manykv/cluster/internal/event"
	"github.com/manykv/manykv/kv"
)

// Record remembers an event without logging it. It is an event.Recorder.
func (t *Trail) Record(e event.Event) {
	a := kv.Action{Name: string(e.Kind), Object: string(e.Peer), Detail: e.Detail}
	switch e.Kind {
	case event.NodeLost, event.NodeBack:
		if !t.setLost(a.Object, e.Kind == event.NodeLost) {
			return // after its own start, a node sees all others join
		}
	case event.DiskLow, event.DiskFull, event.DiskExhausted, event.DiskOK:
		a.Object = t.node()
	}
	t.Remember(a)
}

// setLost records whether a node is lost, and reports whether that has changed.
func (t *Trail) setLost(node string, lost bool) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed = t.lost[node] != lost
	t.lost[node] = lost
	return changed
}

// Forget stops expecting the return of a node that has left the cluster. Its events stay.
func (t *Trail) Forget(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.lost, node)
}
