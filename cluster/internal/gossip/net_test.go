package gossip

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport"
)

// routedHost fails to send packets to hosts that are gone, with the error of a real network.
type routedHost struct{ *simHost }

func (h routedHost) WriteTo(b []byte, addr string) (time.Time, error) {
	if h.peer(addr) == nil {
		return (&network{trans: new(transport.Transport)}).WriteTo(b, addr) // it has no key, so it sends nothing
	}
	return h.simHost.WriteTo(b, addr)
}

func TestADeadNodeWithoutARouteIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hosts simNet
		var lists []*memberlist.Memberlist
		for i, name := range []string{"n1", "n2"} {
			s := memberlist.DefaultLANConfig()
			s.Name = name
			s.Transport = routedHost{hosts.host(i)}
			s.LogOutput = io.Discard
			list, err := memberlist.Create(s)
			testkit.Must(t, err)
			lists = append(lists, list)
		}
		_, err := lists[0].Join([]string{lists[1].LocalNode().Address()})
		testkit.Must(t, err)
		testkit.Must(t, lists[1].Shutdown())
		time.Sleep(time.Minute)
		if got := lists[0].NumMembers(); got != 1 {
			t.Errorf("%d nodes are alive, want 1", got)
		}
		testkit.Must(t, lists[0].Shutdown())
		time.Sleep(time.Minute) // lets dials time out
	})
}
