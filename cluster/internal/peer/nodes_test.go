package peer

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// fakeCluster holds the nodes' handlers. The nodes of a test are n1, n2 and n3; the test runs n1.
type fakeCluster map[sharding.NodeID]func(method byte, request []byte) ([]byte, error)

var errDown = errors.New("down")

func (c fakeCluster) call(_ context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
	if handle := c[node]; handle != nil {
		return handle(method, request)
	}
	return nil, errDown
}

// firstMap places each shard on all three nodes.
func firstMap(t *testing.T) *sharding.Map {
	t.Helper()
	m, err := sharding.Found(1, []sharding.Node{{ID: "n1", Addr: "h:1"}, {ID: "n2", Addr: "h:2"}, {ID: "n3", Addr: "h:3"}}, 1, 3)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// open returns n1's view of the cluster. leader is the leader that its replicas presume.
func (c fakeCluster) open(t *testing.T, leader sharding.NodeID) *Nodes {
	t.Helper()
	var n *Nodes
	router, err := coordinator.New(coordinator.Config{Self: "n1", Call: c.call, FetchMap: func(ctx context.Context, epoch uint64) (*sharding.Map, error) {
		return n.FetchMap(ctx, epoch)
	}})
	if err != nil {
		t.Fatal(err)
	}
	self := fakeSelf{t, c, leader}
	n = New(Config{Self: Self{Name: "n1"}, Network: self, Replicas: self, Dir: self, Gossip: hints{"n2": "new:2"}, Coordinator: router})
	n.Advertise("h:1")
	return n
}

// fakeSelf is the rest of node n1.
type fakeSelf struct {
	t       *testing.T
	cluster fakeCluster
	leader  sharding.NodeID
}

func (s fakeSelf) Call(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
	if node == "n1" {
		s.t.Error("n1 called itself over the network")
	}
	return s.cluster.call(ctx, node, method, request)
}

func (s fakeSelf) Serve(ctx context.Context, method byte, request []byte) ([]byte, error) {
	return s.cluster.call(ctx, "n1", method, request)
}

func (fakeSelf) Connected(sharding.NodeID) bool          { return true }
func (s fakeSelf) Leader(sharding.Shard) sharding.NodeID { return s.leader }

func (fakeSelf) Patience(limit time.Duration) time.Duration { return limit }

func (fakeSelf) Founded() *datadir.Founding {
	return &datadir.Founding{Nodes: []sharding.Node{{ID: "n1", Addr: "old:1"}, {ID: "n2", Addr: "old:2"}, {ID: "n3", Addr: "old:3"}}}
}

type hints map[sharding.NodeID]string

func (h hints) Addr(id sharding.NodeID) (string, bool) { addr, ok := h[id]; return addr, ok }
func (hints) Ahead(uint64) []sharding.NodeID           { return nil }

// answers returns a handler that always gives the same reply, and records that it was asked.
func answers(asked *[]sharding.NodeID, id sharding.NodeID, v Reply) func(byte, []byte) ([]byte, error) {
	return func(byte, []byte) ([]byte, error) {
		*asked = append(*asked, id)
		return v.Append(nil), nil
	}
}

func TestCallLeader(t *testing.T) {
	const s = sharding.Shard(1)
	done := Reply{Kind: ReplyDone, Text: "done"}
	for _, c := range []struct {
		name    string
		believe sharding.NodeID
		replies map[sharding.NodeID]Reply
		asked   []sharding.NodeID
		err     error
	}{
		{"the leader is known", "n3", map[sharding.NodeID]Reply{"n3": done}, []sharding.NodeID{"n3"}, nil},
		{"this node leads", "n1", map[sharding.NodeID]Reply{"n1": done}, []sharding.NodeID{"n1"}, nil},
		{"a hint", "n1", map[sharding.NodeID]Reply{"n1": {ReplyNotLeader, "n3"}, "n3": done}, []sharding.NodeID{"n1", "n3"}, nil},
		{"hints in a circle", "n1", map[sharding.NodeID]Reply{"n1": {ReplyNotLeader, "n2"}, "n2": {ReplyNotLeader, "n1"}, "n3": done}, []sharding.NodeID{"n1", "n2", "n3"}, nil},
		{"the known leader is down", "n2", map[sharding.NodeID]Reply{"n1": done, "n3": {Kind: ReplyNotLeader}}, []sharding.NodeID{"n3", "n1"}, nil},
		{"nobody leads", "", map[sharding.NodeID]Reply{"n1": {Kind: ReplyNotLeader}, "n2": {Kind: ReplyNotLeader}, "n3": {Kind: ReplyNotLeader}}, []sharding.NodeID{"n1", "n2", "n3"}, kv.ErrUnavailable},
		{"all are down", "", nil, nil, errDown},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster, asked := fakeCluster{}, []sharding.NodeID(nil)
			for id, v := range c.replies {
				cluster[id] = answers(&asked, id, v)
			}
			n := cluster.open(t, c.believe)
			n.UseMap(firstMap(t))
			v, err := n.CallLeader(t.Context(), s, MethodDrop, AppendLeaderRequest(nil, s, 1))
			if !errors.Is(err, c.err) || err == nil && v != done {
				t.Errorf("got %v, %v, want %v", v, err, c.err)
			}
			if c.believe == "" {
				slices.Sort(asked)
			}
			if !slices.Equal(asked, c.asked) {
				t.Errorf("asked %v, want %v", asked, c.asked)
			}
		})
	}
}

func TestOnlyTheLeaderMakesACallerWait(t *testing.T) {
	for leader, want := range map[sharding.NodeID]Reply{"n1": {ReplyWait, "no map"}, "n2": {ReplyNotLeader, "n2"}, "": {ReplyNotLeader, ""}} {
		b, err := fakeCluster{}.open(t, leader).Answer(1, "", errors.New("no map"))
		if err != nil || !slices.Equal(b, want.Append(nil)) {
			t.Errorf("with the leader %q, n1 answers %q, %v, want %v", leader, b, err, want)
		}
	}
}

// Callers may ask for any shard.
func TestLeaderOfAShardThatDoesNotExist(t *testing.T) {
	n := fakeCluster{}.open(t, "")
	m := firstMap(t)
	n.UseMap(m)
	if got := n.Leader(sharding.Meta); got == "" {
		t.Error("nobody may lead the meta group")
	}
	if got := n.Leader(sharding.Shard(len(m.Groups) + 1)); got != "" {
		t.Errorf("%s leads a shard that the cluster does not have", got)
	}
}

func TestMapsAreReplacedByNewerOnes(t *testing.T) {
	n := fakeCluster{}.open(t, "")
	updates := n.Updates()
	first := firstMap(t)
	second := first.WithAddr("n3", "new:3")
	for _, c := range []struct{ use, want *sharding.Map }{{nil, nil}, {first, first}, {second, second}, {first, second}, {nil, second}} {
		before := n.Map()
		n.UseMap(c.use)
		if n.Map() != c.want {
			t.Fatalf("the map is %v, want %v", n.Map(), c.want)
		}
		select {
		case <-updates:
			if before == c.want {
				t.Error("a signal without a newer map")
			}
		default:
			if before != c.want {
				t.Error("no signal of a newer map")
			}
		}
	}
	if got, want := [2]uint64{n.AddrSince("n2"), n.AddrSince("n3")}, [2]uint64{first.Epoch, second.Epoch}; got != want {
		t.Errorf("addresses since epochs %v, want %v", got, want)
	}
}

func TestAddr(t *testing.T) {
	n := fakeCluster{}.open(t, "")
	addrs := func() (all [4]string) {
		for i, id := range []sharding.NodeID{"n1", "n2", "n3", "n4"} {
			all[i], _ = n.Addr(id)
		}
		return all
	}
	if got, want := addrs(), [4]string{"old:1", "new:2", "old:3"}; got != want {
		t.Errorf("without a map: %q, want %q", got, want)
	}
	n.UseMap(firstMap(t))
	if got, want := addrs(), [4]string{"h:1", "h:2", "h:3"}; got != want {
		t.Errorf("with a map: %q, want %q", got, want)
	}
}

// A node that learns from a caller's newer epoch that it is behind asks the others.
func TestCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := firstMap(t)
		second := first.WithAddr("n3", "new:3")
		cluster := fakeCluster{"n2": func(method byte, request []byte) ([]byte, error) {
			if method != wire.MethodMap {
				t.Errorf("method %d", method)
			}
			return second.Append(nil), nil
		}}
		n := cluster.open(t, "")
		n.UseMap(first)
		if m := n.CatchUp(t.Context(), second.Epoch); m == nil || m.Epoch != second.Epoch {
			t.Errorf("got %v, want epoch %d", m, second.Epoch)
		}
		if m := n.CatchUp(t.Context(), second.Epoch+1); m != nil {
			t.Errorf("nobody has the epoch, got %v", m)
		}
	})
}
