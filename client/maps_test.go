package client_test

import (
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
)

// Nodes uses the client's whole timeout, like other calls, although each request for the map has a shorter one.
func TestNodesWaitsForASlowNode(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	c := w.open(w.config(n.addr))
	var requests atomic.Int32
	second := make(chan struct{})
	n.hangs(func(method byte) {
		if method != wire.MethodMap {
			return
		}
		switch requests.Add(1) {
		case 1:
			select {
			case <-second:
			case <-t.Context().Done():
			}
		case 2:
			close(second)
		}
	})
	if m, err := c.Nodes(t.Context()); err != nil || len(m.Nodes) != 1 {
		t.Errorf("got %+v, %v, want the map", m, err)
	}
}
