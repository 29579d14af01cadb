package membership

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// TestJoin: an empty node meets a cluster. It becomes a member when the map contains it, and asks
// for that if it is allowed to.
func TestJoin(t *testing.T) {
	all := newNodes(t)
	n1, n2, lost := all.open(1, nil), all.open(2, nil), all.open(3, nil)
	founded(t, 1, n1, n2, lost)
	delete(all.byAt, at(3))
	for _, c := range []struct {
		name   string
		i      int // number of the new node
		change func(*Config)
		want   string // what is missing
		asks   *wire.NodeRequest
	}{
		{"an unknown node", 4, nil, "does not know node n4; `manykv node add " + at(4) + "` lets it join", nil},
		{"an unknown node that joins by itself", 4, func(cfg *Config) { cfg.AutoJoin = true }, "is adding node n4",
			&wire.NodeRequest{Op: wire.NodeAdd, Addr: at(4)}},
		{"another directory", 3, nil, "must not come back under the old name", nil},
		{"another directory that replaces the old one", 3, func(cfg *Config) { cfg.AutoReplace = true }, "accepts this data directory for node n3",
			&wire.NodeRequest{Op: wire.NodeReplace, Node: "n3", Addr: at(3)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			n1.asked, n2.asked = nil, nil
			n := all.open(c.i, c.change)
			missing, err := n.formOnce(t.Context(), newSearch(n.Member))
			if err != nil || missing == nil || !missing.Waiting || !strings.Contains(missing.Reason, c.want) {
				t.Errorf("got %v, %v, want %q", missing, err, c.want)
			}
			asked := append(n1.asked, n2.asked...)
			if c.asks == nil && len(asked) > 0 || c.asks != nil && !reflect.DeepEqual(asked[0], *c.asks) {
				t.Errorf("it asked for %+v, want %+v", asked, c.asks)
			}
			if n.cfg.Dir.Founded() != nil {
				t.Error("it takes part in the cluster")
			}
		})
	}
	t.Run("the map has it", func(t *testing.T) {
		n := all.open(4, nil)
		m, err := n1.cfg.Peers.Map().WithNode(n.self().Node())
		testkit.Must(t, err)
		n1.cfg.Peers.UseMap(m)
		n2.cfg.Peers.UseMap(m)
		testkit.Must(t, n.Form(t.Context()))
		if f := n.cfg.Dir.Founded(); f == nil || f.Cluster != 1 || n.cfg.Peers.Map().Epoch != m.Epoch {
			t.Errorf("it is a member of %v", f)
		}
	})
}

// TestTooFewWouldStay: a node that was not allowed to leave may ask to join again.
func TestTooFewWouldStay(t *testing.T) {
	all := newNodes(t)
	n1, n2, n3 := all.open(1, nil), all.open(2, nil), all.open(3, nil)
	founded(t, 1, n1, n2, n3)
	if err := n3.Leave(t.Context(), func(string) bool { return true }); !errors.Is(err, ErrTooFew) {
		t.Fatalf("got %v, want %v", err, ErrTooFew)
	}
	nobody := new(sharding.Map) // without nodes to ask
	if err := n3.requestNodeChange(t.Context(), nobody, wire.NodeRequest{}); !errors.Is(err, peer.ErrNoLeader) {
		t.Errorf("got %v, want it to ask: %v", err, peer.ErrNoLeader)
	}
}

// TestLeave: a node stays until the others have its replicas.
func TestLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n1, n2, n3, n4 := all.open(1, nil), all.open(2, nil), all.open(3, nil), all.open(4, nil)
		founded(t, 1, n1, n2, n3, n4)
		n4.held.Store(2)
		left := make(chan error)
		go func() { left <- n4.Leave(t.Context(), func(string) bool { return true }) }()
		synctest.Wait()
		if want := []wire.NodeRequest{{Op: wire.NodeRemove, Node: "n4"}}; !reflect.DeepEqual(n4.asked, want) {
			t.Fatalf("it asked for %v, want %v", n4.asked, want)
		}
		m, err := n1.cfg.Peers.Map().WithLeaving("n4", "")
		testkit.Must(t, err)
		n1.cfg.Peers.UseMap(m)
		time.Sleep(time.Minute)
		m, err = m.WithoutNode("n4")
		testkit.Must(t, err)
		n1.cfg.Peers.UseMap(m)
		time.Sleep(time.Minute)
		select {
		case err := <-left:
			t.Fatalf("it left with its replicas: %v", err)
		default:
		}
		n4.held.Store(0)
		testkit.Must(t, <-left)
	})
}

// TestRejoinsOnce: a node that was removed while it was down is added again. If an operator removes it at once,
// it never finds itself in the map, and must stay out.
func TestRejoinsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n1, n2, n3 := all.open(1, nil), all.open(2, nil), all.open(3, nil)
		founded(t, 1, n1, n2, n3)
		n4 := all.open(4, func(cfg *Config) { cfg.AutoJoin = true })
		n4.cfg.Peers.UseMap(n1.cfg.Peers.Map())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n4.rejoin(ctx)
		if len(n1.asked) != 1 {
			t.Errorf("it asked %d times to be added, want once", len(n1.asked))
		}
	})
}

// TestReports: a node reports its address until the meta group has it, then its zone once for each map.
func TestReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n1, n2 := all.open(1, nil), all.open(2, func(cfg *Config) {
			cfg.Zone, cfg.Version = "eu", func() int { return kv.ZonesVersion }
		})
		founded(t, 1, n1, n2)
		n2.cfg.Peers.Advertise(at(3))
		all.byAt[at(3)] = n2
		ctx, stop := context.WithCancel(t.Context())
		var ran sync.WaitGroup
		testkit.Must(t, n2.announce(t))
		ran.Go(func() { n2.Run(ctx) })
		time.Sleep(time.Minute)
		if got := n1.takeReports(); len(got) < 100 || slices.ContainsFunc(got, func(r string) bool { return r != got[0] }) {
			t.Errorf("n1 has %d reports: %q", len(got), got)
		}
		m := n1.cfg.Peers.Map().WithAddr("n2", at(3))
		n1.takeReports()
		n2.cfg.Peers.UseMap(m)
		time.Sleep(time.Minute)
		zone := "01" + fmt.Sprintf("%016x", n2.self().Storage) + "026575"
		if got, want := n1.takeReports(), []string{zone}; !slices.Equal(got, want) {
			t.Errorf("n1 has the reports %q, want %q", got, want)
		}
		stop()
		ran.Wait()
	})
}

var twoNodes = datadir.Founding{
	Cluster: 0x0102030405060708,
	Nodes:   []sharding.Node{{ID: "n1", Storage: 1, Addr: "h:1"}, {ID: "n2", Storage: 2, Addr: "h:2"}},
	Shards:  4, Replicas: 3,
}

// A round trip hides an error made on both sides; golden bytes do not.
func TestGoldenBytes(t *testing.T) {
	const me = "01" + "01" + "026e31" + "0000000000000001" + "03683a31"
	for _, c := range []struct {
		name string
		got  []byte
		want string
	}{
		{"hello of an empty node", Hello{Node: twoNodes.Nodes[0], Expect: 3}.Append(nil), me + "03" + "00"},
		{"hello with a process", Hello{Node: twoNodes.Nodes[0], Process: 7}.Append(nil), me + "00" + "02" + "0000000000000007"},
		{"announcement", appendAnnouncement(nil, 5, datadir.Lineage{{Number: 1, ID: 7, Record: 128}}), "01" + "0000000000000005" + "01" + "0000000000000007" + "8001"},
		{"hello of a member", Hello{Node: twoNodes.Nodes[0], Founded: &twoNodes}.Append(nil), me + "00" + "01" + hex.EncodeToString(twoNodes.Append(nil))},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func FuzzHello(f *testing.F) {
	f.Add(Hello{Node: twoNodes.Nodes[0], Expect: 2}.Append(nil))
	f.Add(Hello{Node: twoNodes.Nodes[0], Founded: &twoNodes}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := decodeHello(b); err == nil {
			if again, err := decodeHello(h.Append(nil)); err != nil || !reflect.DeepEqual(again, h) {
				t.Errorf("%+v became %+v, %v", h, again, err)
			}
		}
	})
}
