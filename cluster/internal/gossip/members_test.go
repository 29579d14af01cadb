package gossip

import (
	"net"
	"testing"

	"github.com/hashicorp/memberlist"
)

func TestMembersHaveTheAddressThatMemberlistRefuses(t *testing.T) {
	const old, moved = "10.0.0.1:7400", "10.0.0.9:7400"
	a := New()
	a.members["n1"] = member{addr: old, alive: true}
	delegate{a}.NotifyConflict(nil, &memberlist.Node{Name: "n1", Addr: net.IPv4(10, 0, 0, 9), Port: 7400})
	if got := a.Members()[0]; got.Addr != old || got.OtherAddr != moved {
		t.Errorf("got %+v, want the addresses %s and %s", got, old, moved)
	}
}
