package transport

import (
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestLinksToRemovedNodesAreForgotten(t *testing.T) {
	t.Parallel()
	w := newCluster(t, "a")
	n1 := w.node("n1")
	addUnusedLink := func(node string) *link {
		w.setAddr(node, n1.Addr().String()) // nothing dials it
		l, err := n1.linkTo(forRequests, node)
		testkit.Must(t, err)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.used = time.Now().Add(-linkKept)
		return l
	}
	member := addUnusedLink("n2")
	addUnusedLink("n3")
	w.mu.Lock()
	delete(w.where, "n3")
	w.mu.Unlock()
	addUnusedLink("n4")

	n1.mu.Lock()
	defer n1.mu.Unlock()
	if len(n1.linksTo("n3")) > 0 || member.ctx.Err() != nil {
		t.Errorf("got the links %v, want those to n2 and n4", n1.links)
	}
}
