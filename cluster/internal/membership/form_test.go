package membership

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// TestFoundingWithLostMessages: whichever messages are lost, the nodes found one cluster together.
func TestFoundingWithLostMessages(t *testing.T) {
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			all := newNodes(t)
			all.rand = rand.New(rand.NewPCG(seed, 0))
			members := []*node{all.open(1, nil), all.open(2, nil), all.open(3, nil)}
			var formed sync.WaitGroup
			for i, n := range members {
				formed.Go(func() {
					time.Sleep(time.Duration(i) * time.Second)
					if err := n.Form(t.Context()); err != nil {
						t.Errorf("%s: %v", n.id, err)
					}
				})
			}
			formed.Wait()
			for _, n := range members {
				if got, want := n.cfg.Dir.Founded(), members[0].cfg.Dir.Founded(); got == nil || got.Cluster != want.Cluster || len(got.Nodes) != 3 {
					t.Errorf("seed %d: %s is a member of %v, n1 of %v", seed, n.id, got, want)
				}
				if n.Outside() != nil {
					t.Errorf("%s is a member, but says %v", n.id, n.Outside())
				}
			}
		})
	}
}

// TestWhatIsMissing checks that a node says why there is no cluster yet.
func TestWhatIsMissing(t *testing.T) {
	for _, c := range []struct {
		name   string
		others int
		change func(*Config)
		addr   string // the address that the others advertise; "": their own
		want   string
	}{
		{"it is alone", 0, nil, "", "no other node is here, bootstrap_expect is 3"},
		{"one is away", 1, nil, "", "2 nodes are here, bootstrap_expect is 3: start the others"},
		{"too many are here", 4, joinAll, "", "too many founders: 5 nodes are here, bootstrap_expect is 3. " +
			"Restart all with bootstrap_expect 5, or all but 3 without it"},
		{"others expect more", 1, func(cfg *Config) { cfg.Expect = 2 }, "", "node n2 expects 3 nodes, this one 2"},
		{"it founds none", 2, func(cfg *Config) { cfg.Expect = 0 }, "", "bootstrap_expect is 0"},
		{"two have one address", 1, func(cfg *Config) { cfg.Peers.Advertise(at(5)) }, at(5), "both advertise " + at(5)},
	} {
		t.Run(c.name, func(t *testing.T) {
			all := newNodes(t)
			n := all.open(1, c.change)
			for i := range c.others {
				n := all.open(i+2, nil)
				if c.addr != "" {
					n.cfg.Peers.Advertise(c.addr)
				}
			}
			missing, err := n.formOnce(t.Context(), newSearch(n.Member))
			if err != nil || missing == nil || missing.Waiting || !strings.Contains(missing.Reason, c.want) {
				t.Errorf("got %v, %v, want %q", missing, err, c.want)
			}
			if f := n.cfg.Dir.Identity().Promise; f != nil {
				t.Errorf("it has proposed %v", f)
			}
		})
	}
}

// TestPromise: a node promises to found one cluster. It may follow the same proposer to another
// one, since only that proposer can declare the first one founded.
func TestPromise(t *testing.T) {
	all := newNodes(t)
	n := all.open(2, nil)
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
	n := newNodes(t).open(2, nil)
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

// founded makes nodes the members of a cluster.
func founded(t *testing.T, cluster uint64, members ...*node) {
	t.Helper()
	f := &datadir.Founding{Cluster: cluster, Shards: 1, Replicas: 3}
	for _, n := range members {
		f.Nodes = append(f.Nodes, n.self().Node())
	}
	m, err := f.FirstMap()
	testkit.Must(t, err)
	for _, n := range members {
		testkit.Must(t, n.found(f))
		n.cfg.Peers.UseMap(m)
	}
}

// TestGreet: a node that returns tells the others, and stops if its directory belongs to a
// different cluster.
func TestGreet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n1, n2, n3 := all.open(1, nil), all.open(2, nil), all.open(3, nil)
		founded(t, 1, n1, n2, n3)
		testkit.Must(t, n1.Greet(t.Context()))

		founded(t, 2, n3) // as a cluster of its own
		began := time.Now()
		testkit.Must(t, n1.Greet(t.Context()))
		if took := time.Since(began); took < greetFor {
			t.Errorf("it stopped to search for n3 after %v", took)
		}
		if err := n3.Greet(t.Context()); err == nil || !strings.Contains(err.Error(), "the data directory belongs to cluster") {
			t.Errorf("among strangers: %v", err)
		}
		all.byAt = map[string]*node{at(1): n1}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testkit.Must(t, n1.Greet(ctx))
		if !errors.Is(ctx.Err(), context.DeadlineExceeded) || !strings.Contains(n1.log.String(), "too few nodes of the cluster found") {
			t.Errorf("alone: it stopped to search, or said nothing:\n%s", n1.log.String())
		}
	})
}
