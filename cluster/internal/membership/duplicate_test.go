package membership

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/certs"
)

// TestDuplicate: a copy of n1's directory does not start while n1 answers at the address that the copy has recorded.
func TestDuplicate(t *testing.T) {
	all := newNodes(t)
	n1, n2, n3 := all.open(1, nil), all.open(2, nil), all.open(3, nil)
	founded(t, 1, n1, n2, n3)
	moved := all.copyOf(n1)
	for _, c := range []struct {
		name string
		at1  *node // who answers at n1's recorded address
		want string
	}{
		{"the original", n1, "node n1 already runs at " + at(1)},
		{"nobody", nil, ""},
		{"another node", n2, ""},
		{"the same process", moved, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			all.byAt[at(1)] = c.at1
			err := moved.RefuseDuplicate(t.Context(), n1.cfg.Peers.Map())
			if (err != nil) != (c.want != "") || err != nil && !strings.HasPrefix(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
	testkit.Must(t, n1.RefuseDuplicate(t.Context(), n1.cfg.Peers.Map())) // at its recorded address
}

// TestDuplicateAtTheAdvertisedAddress: a clone has its original's settings, and no other node can refuse it.
func TestDuplicateAtTheAdvertisedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n1 := all.open(1, nil)
		founded(t, 1, n1)
		clone := all.copyOf(n1)
		clone.cfg.Peers.Advertise(at(1))
		clone.cfg.Peers.UseMap(n1.cfg.Peers.Map())
		testkit.Must(t, n1.WatchForDuplicate(t.Context()))
		wantError(t, clone.WatchForDuplicate(t.Context()), "node n1 already runs at "+at(1))
	})
}

// late is a network in which nobody answers for a while.
type late struct {
	network
	until time.Time
}

func (l late) CallAddr(ctx context.Context, addr string, method byte, request []byte) ([]byte, certs.Identity, error) {
	if time.Now().Before(l.until) {
		return nil, certs.Identity{}, errLost
	}
	return l.network.CallAddr(ctx, addr, method, request)
}

// TestBusyDuplicate: a copy has started because the original did not answer in time, and ends once it does.
func TestBusyDuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n1 := all.open(1, nil)
		founded(t, 1, n1)
		moved := all.copyOf(n1)
		moved.cfg.Network = late{moved.cfg.Network, time.Now().Add(duplicateTimeout / 2)}
		m := n1.cfg.Peers.Map()
		testkit.Must(t, moved.RefuseDuplicate(t.Context(), m))
		moved.cfg.Peers.UseMap(m)
		if err := moved.WatchForDuplicate(t.Context()); err == nil {
			t.Error("the copy goes on")
		}
	})
}

// TestABusyNodeIsNotReplaced: a second node of the same name replaces the first only if that stays silent.
func TestABusyNodeIsNotReplaced(t *testing.T) {
	for silence, requests := range map[time.Duration]int{lostAfter - time.Second: 0, time.Hour: 1} {
		synctest.Test(t, func(t *testing.T) {
			all := newNodes(t)
			n1, n2 := all.open(1, nil), all.open(2, nil)
			founded(t, 1, n1, n2)
			twin := all.open(2, func(cfg *Config) { cfg.AutoReplace = true })
			all.byAt[at(2)] = n2
			time.AfterFunc(silence, func() { all.silent.Store(nil) })
			all.silent.Store(n2)
			m := n1.cfg.Peers.Map()
			known, _ := m.Node("n2")
			missing := ""
			for end := time.Now().Add(2 * lostAfter); len(n1.asked) == 0 && time.Now().Before(end); time.Sleep(joinTick) {
				missing = twin.requestReplace(t.Context(), m, known, nil)
			}
			if len(n1.asked) != requests {
				t.Errorf("silent for %v: got %d requests to replace the node, want %d: %s", silence, len(n1.asked), requests, missing)
			}
		})
	}
}

// TestDuplicateThatHasReportedItsAddress: the map has the copy's address before the copy looks for its original.
func TestDuplicateThatHasReportedItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t)
		n2 := all.open(2, nil)
		m, err := sharding.Found(1, []sharding.Node{n2.self().Node()}, 1, 1) // n2 has no founding record with its address
		testkit.Must(t, err)
		moved := all.copyOf(n2)
		moved.cfg.Peers.UseMap(m)
		reporting, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		moved.report(reporting)
		moved.cfg.Peers.UseMap(m.WithAddr("n2", moved.self().Addr))
		if err := moved.WatchForDuplicate(t.Context()); err == nil {
			t.Error("the copy goes on")
		}
	})
}
