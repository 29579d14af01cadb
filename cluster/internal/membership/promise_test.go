package membership

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// TestPromise: a node promises to found one cluster. It may follow the same proposer to another
// one, since only that proposer can declare the first one founded.
func TestPromise(t *testing.T) {
	n := lone(t, "n2", at(2), nil)
	promised := datadir.Founding{Cluster: 7, Replicas: 3, Nodes: []sharding.Node{{ID: "n1", Storage: 1, Addr: at(1)}, n.self().Node(), {ID: "n3", Storage: 3, Addr: at(3)}}}
	for _, c := range []struct {
		name string
		from sharding.NodeID
		edit func(f *datadir.Founding)
		want string // "": promised
	}{
		{"the first", "n1", func(*datadir.Founding) {}, ""},
		{"the same again", "n1", func(*datadir.Founding) {}, ""},
		{"from another node", "n3", func(*datadir.Founding) {}, "only n1 may propose"},
		{"without this node", "n1", func(f *datadir.Founding) { f.Nodes[1].Storage++ }, "does not name node n2"},
		{"another number of nodes", "n1", func(f *datadir.Founding) { f.Nodes = f.Nodes[:2] }, "bootstrap_expect"},
		{"by a proposer that was wiped", "n1", func(f *datadir.Founding) { f.Cluster, f.Nodes[0].Storage = 8, 8 }, "has promised"},
		{"a new one of the same proposer", "n1", func(f *datadir.Founding) { f.Cluster, f.Nodes[2].Storage = 9, 4 }, ""},
	} {
		f := promised
		f.Nodes = append([]sharding.Node(nil), promised.Nodes...)
		c.edit(&f)
		err := n.ServePromise(c.from, f.Append(nil))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
	if got := n.cfg.Dir.Identity().Promise.Cluster; got != 9 {
		t.Errorf("promised to found %d, want 9", got)
	}
	// The node makes no proposal itself: the cluster that it promised to found may already exist
	// without its knowledge.
	missing, err := n.propose(t.Context(), []sharding.Node{n.self().Node(), {ID: "n3", Storage: 4, Addr: at(3)}})
	if err != nil || !strings.Contains(missing, "has promised") {
		t.Errorf("a node that has promised proposed: %q, %v", missing, err)
	}
}

// TestPromiseDuringAProposal: a node that answers a proposal while it prepares its own keeps the first promise.
func TestPromiseDuringAProposal(t *testing.T) {
	n := lone(t, "n2", at(2), nil)
	before := n.cfg.Dir.Identity().Promise
	first := &datadir.Founding{Cluster: 7, Replicas: 3, Nodes: []sharding.Node{{ID: "n1", Storage: 1, Addr: at(1)}, n.self().Node(), {ID: "n3", Storage: 3, Addr: at(3)}}}
	testkit.Must(t, n.ServePromise("n1", first.Append(nil)))
	own := &datadir.Founding{Cluster: 8, Replicas: 3, Nodes: first.Nodes[1:]}
	if missing, err := n.replacePromise(before, own); err != nil || !strings.Contains(missing, "has promised") {
		t.Errorf("got %q, %v, want a refusal", missing, err)
	}
	if got := n.cfg.Dir.Identity().Promise.Cluster; got != 7 {
		t.Errorf("promised to found %d, want 7", got)
	}
}
