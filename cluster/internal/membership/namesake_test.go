package membership_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/internal/membership"
	"github.com/manykv/manykv/coordinator/wire"
)

func TestFoundersWithOneCertificate(t *testing.T) {
	withFounders(t, 3, func(_ *testing.T, nodes []*node) {
		twin := nodes[0].namesake()
		twin.Config.BootstrapExpect = 3
		nodes = append(nodes, twin)
		for _, n := range nodes {
			n.Config.Join = append(n.Config.Join, twin.Addr)
			n.Start()
		}
		for _, n := range nodes {
			for _, want := range []string{"both have the certificate of n1", nodes[0].Addr, twin.Addr} {
				n.wantOutside(want)
			}
		}
	})
}

func TestFoundersWithTwoAddresses(t *testing.T) {
	withFounders(t, 3, func(_ *testing.T, nodes []*node) {
		n1, n2 := nodes[0], nodes[1]
		second := map[string]string{"192.0.2.8:7070": n1.Addr, "192.0.2.9:7070": n2.Addr}
		n1.redirect(second)
		n1.Config.Join = slices.AppendSeq(n1.Config.Join, maps.Keys(second))
		start(nodes...)
		n1.awaitFounded()
	})
}

// Advice to replace the member would cost it its data.
func TestJoinWithTheCertificateOfAMember(t *testing.T) {
	withMembers(t, 3, func(t *testing.T, nodes []*node) {
		for name, change := range map[string]func(*cluster.Config){
			"it joins all nodes":    func(*cluster.Config) {},
			"it joins another node": func(cfg *cluster.Config) { cfg.Join = []string{nodes[0].Addr} },
			"it may replace itself": func(cfg *cluster.Config) { cfg.AutoReplace = true },
		} {
			n := nodes[2].namesake()
			change(&n.Config)
			n.Start()
			want := membership.NameTaken(nodes[2].cfg.Peers.Self().Node())
			if got := n.wantOutside(want).Reason; got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
			if asked := takeRequests(wire.MethodNodes, nodes...); len(asked) > 0 {
				t.Errorf("%s: it asked for %x", name, asked)
			}
			n.Kill()
		}
	})
}
