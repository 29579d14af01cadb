package membership_test

import (
	"testing"
	"time"

	"github.com/manykv/manykv/cluster/internal/membership"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
)

// TestDuplicate: a copy of n1's directory does not start while n1 answers at the address that the copy has recorded.
func TestDuplicate(t *testing.T) {
	withMembers(t, 3, func(t *testing.T, nodes []*node) {
		n1, n2 := nodes[0], nodes[1]
		testkit.Must(t, n1.member.RefuseDuplicate(t.Context(), n1.cfg.Peers.Map())) // at its recorded address
		copied := n1.clone()
		copied.startDoomed()
		copied.wantExit("open node: node n1 already runs at " + n1.Addr)

		n1.Kill()
		for who, addr := range map[string]string{"nobody": n1.Addr, "another node": n2.Addr, "the same process": copied.Addr} {
			copied.redirect(map[string]string{n1.Addr: addr})
			copied.Start()
			if err := copied.member.RefuseDuplicate(t.Context(), n1.cfg.Peers.Map()); err != nil || copied.Running() == nil {
				t.Errorf("%s answers at the old address, and the node does not start: %v", who, err)
			}
			copied.Kill()
		}
	})
}

// TestDuplicateAtTheAdvertisedAddress: a clone has its original's settings, and no other node can refuse it.
func TestDuplicateAtTheAdvertisedAddress(t *testing.T) {
	withMembers(t, 1, func(t *testing.T, nodes []*node) {
		n1 := nodes[0]
		clone := n1.clone()
		clone.Config.Advertise = n1.Addr
		clone.startDoomed()
		clone.wantExit("node n1 already runs at " + n1.Addr)
		testkit.Must(t, n1.member.WatchForDuplicate(t.Context()))
	})
}

// TestBusyDuplicate: a copy has started because the original did not answer in time, and ends once it does.
func TestBusyDuplicate(t *testing.T) {
	withMembers(t, 1, func(t *testing.T, nodes []*node) {
		n1 := nodes[0]
		moved := n1.clone()
		heal := n1.c.Cut(n1.Node, moved.Node)
		moved.startDoomed()
		time.Sleep(membership.DuplicateTimeout / 2)
		if moved.Running() == nil {
			t.Fatal("the copy has not started")
		}
		heal()
		moved.wantExit("node n1 already runs at " + n1.Addr)
	})
}

// TestABusyNodeIsNotReplaced: a second node of the same name replaces the first only if that stays silent.
func TestABusyNodeIsNotReplaced(t *testing.T) {
	for silence, want := range map[time.Duration]bool{membership.LostAfter - time.Second: false, time.Hour: true} {
		t.Run(silence.String(), func(t *testing.T) {
			withMembers(t, 2, func(t *testing.T, nodes []*node) {
				ignore(wire.MethodNodes, wire.NodeAnswer{}.Append(nil), nodes...)
				n2 := nodes[1]
				n2.answers.Store(peer.MethodHello, answer{err: errLost})
				time.AfterFunc(silence, func() { n2.answers.Delete(peer.MethodHello) })
				twin := n2.namesake()
				twin.Config.AutoReplace = true
				twin.Start()
				time.Sleep(2 * membership.LostAfter)
				if asked := len(takeRequests(wire.MethodNodes, nodes...)) > 0; asked != want {
					t.Errorf("it has asked to replace the node: %t, want %t: %v", asked, want, twin.member.Outside())
				}
			})
		})
	}
}
