package leadership

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/cluster/internal/peer/peertest"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/sharding"
)

// fakeNode is n2 or n3 as n1 sees it.
type fakeNode struct {
	dead     bool
	epoch    uint64 // epoch of the node's map
	reach    error  // its error for MethodReach
	progress error  // its error for MethodProgress
	commit   uint64
	joining  bool
	damaged  bool
	passive  bool
}

type fakeNodes map[sharding.NodeID]*fakeNode

func (f fakeNodes) Alive(id sharding.NodeID) bool { return !f[id].dead }

func (f fakeNodes) Addr(id sharding.NodeID) (string, bool) { return "h:" + string(id[1:]), f.Alive(id) }

func (f fakeNodes) MapEpoch(id sharding.NodeID) (uint64, bool) { return f[id].epoch, f.Alive(id) }

func (fakeNodes) Ahead(uint64) []sharding.NodeID { return nil }

func (f fakeNodes) call(_ context.Context, id sharding.NodeID, method byte, _ []byte) ([]byte, error) {
	n := f[id]
	switch method {
	case peer.MethodReach:
		addr, _ := f.Addr(id)
		return codec.AppendString([]byte{peer.WireVersion}, addr), n.reach
	case peer.MethodProgress:
		return peer.Progress{Joining: n.joining, Commit: n.commit, Damaged: n.damaged, Passive: n.passive}.Append(nil), n.progress
	case wire.MethodMap: // the request is for an epoch that the node does not have yet
		return nil, nil
	}
	return nil, errors.New("unexpected call")
}

// newBalancer returns the balancer of n1, and the map of three nodes at h:1 to h:3.
func newBalancer(t *testing.T, others fakeNodes) (*Balancer, *sharding.Map) {
	t.Helper()
	return newBalancerWith(t, others, health.View{})
}

func newBalancerWith(t *testing.T, others fakeNodes, view health.View) (*Balancer, *sharding.Map) {
	t.Helper()
	m, err := sharding.Found(1, []sharding.Node{{ID: "n1", Storage: 1, Addr: "h:1"}, {ID: "n2", Storage: 2, Addr: "old:2"}, {ID: "n3", Storage: 3, Addr: "h:3"}}, 1, 3)
	if err != nil {
		t.Fatal(err)
	}
	router, err := coordinator.New(coordinator.Config{})
	if err != nil {
		t.Fatal(err)
	}
	router.UseHealth(view)
	nodes := peer.New(peer.Config{Self: peer.Self{Name: "n1", Server: serverOf(m, "n1"), Storage: 1}, Network: peertest.Network(others.call), Gossip: others, Coordinator: router})
	nodes.UseMap(m)
	m = m.WithAddr("n2", "h:2") // it has just moved
	nodes.UseMap(m)
	return new(Balancer).Init(Config{
		Peers: nodes, Members: others, Disks: emptyDisks{}, Room: emptyDisks{},
		Network: fakeNetwork{},
	}), m
}

type fakeNetwork struct {
	congested bool
}

func (fakeNetwork) Gone(context.Context, string) bool { return false }
func (fakeNetwork) OnProbation(sharding.NodeID) bool  { return false }
func (n fakeNetwork) Congested() bool                 { return n.congested }

type emptyDisks struct{}

func (emptyDisks) Exhausted(sharding.NodeID) bool { return false }
func (emptyDisks) Paused(sharding.Shard) error    { return nil }

func serverOf(m *sharding.Map, id sharding.NodeID) raft.ServerID {
	node, _ := m.Node(id)
	return datadir.ServerOf(node)
}

// A node may lead once callers can find it.
func TestSettled(t *testing.T) {
	for _, c := range []struct {
		name string
		edit func(n2, n3 *fakeNode, m *sharding.Map) *sharding.Map
		want string // "" = reachable
	}{
		{"all know it", func(_, _ *fakeNode, m *sharding.Map) *sharding.Map { return m }, ""},
		{"it is dead", func(n2, _ *fakeNode, m *sharding.Map) *sharding.Map { n2.dead = true; return m }, "is not alive"},
		{"another directory", func(_, _ *fakeNode, m *sharding.Map) *sharding.Map {
			next, _ := m.WithStorage("n2", 9, "h:2")
			return next
		}, "is not alive"},
		{"the map has its old address", func(_, _ *fakeNode, m *sharding.Map) *sharding.Map { return m.WithAddr("n2", "old:2") }, "the map says old:2"},
		{"n3 has the map before", func(_, n3 *fakeNode, m *sharding.Map) *sharding.Map { n3.epoch = m.Epoch - 1; return m }, "node n3 may not know the address"},
		{"n3 calls nobody", func(_, n3 *fakeNode, m *sharding.Map) *sharding.Map { n3.epoch, n3.dead = m.Epoch-1, true; return m }, ""},
		{"it is stopping", func(n2, _ *fakeNode, m *sharding.Map) *sharding.Map {
			n2.reach = errors.New("the node is stopping")
			return m
		}, "the node is stopping"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n2, n3 := new(fakeNode), new(fakeNode)
			b, m := newBalancer(t, fakeNodes{"n2": n2, "n3": n3})
			n2.epoch, n3.epoch = m.Epoch, m.Epoch
			server := serverOf(m, "n2")
			err := b.checkReachable(t.Context(), c.edit(n2, n3, m), server, []raft.ServerID{serverOf(m, "n1"), server, serverOf(m, "n3")})
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// fakeLeader leads a shard on the three nodes of a map. Followers have caught up if they have its last entry.
type fakeLeader struct {
	m     *sharding.Map
	shard sharding.Shard
	last  uint64
}

func (l fakeLeader) Shard() sharding.Shard   { return l.shard }
func (l fakeLeader) Voters() []raft.ServerID { return WantedServers(l.m, l.m.Group(1)) }

func (l fakeLeader) MayCountOn(id raft.ServerID, p peer.Progress) error { return l.CaughtUp(id, p) }

func (l fakeLeader) CaughtUp(_ raft.ServerID, p peer.Progress) error {
	if p.Commit < l.last {
		return errors.New("it has not caught up")
	}
	return nil
}

func TestASuccessorNeedsARunningReplicaThatVotes(t *testing.T) {
	b, m := newBalancer(t, fakeNodes{"n2": {progress: errors.New("no replica")}, "n3": {joining: true}})
	for _, h := range []handover{{reason: steppingDown}, {reason: balancing, preferred: serverOf(m, "n2")}} {
		if to, err := b.bestSuccessor(t.Context(), m, fakeLeader{m, 1, 0}, h); err == nil {
			t.Errorf("%+v: got %s, want nobody", h, to)
		}
	}
}

// A change must not leave a group with voters of which no majority can commit. A node may be alive
// although its replica is not running.
func TestChangesThatMustWait(t *testing.T) {
	b, m := newBalancer(t, fakeNodes{"n2": {progress: errors.New("no replica")}, "n3": {}, "old": {progress: errors.New("replaced")}})
	self := serverOf(m, "n1")
	out := serverOf(m, "n2")
	up := serverOf(m, "n3")
	old := raft.ServerID("old@0000000000000001")
	for _, c := range []struct {
		have []raft.ServerID
		c    replica.Change
		ok   bool
	}{
		{[]raft.ServerID{self, out, up}, replica.Change{Op: raft.RemoveServer, Server: out}, true},
		{[]raft.ServerID{self, out, up}, replica.Change{Op: raft.RemoveServer, Server: up}, false},
		{[]raft.ServerID{self}, replica.Change{Op: raft.AddVoter, Server: up}, true},
		{[]raft.ServerID{self}, replica.Change{Op: raft.AddVoter, Server: out}, false},
		{[]raft.ServerID{self, out}, replica.Change{Op: raft.AddVoter, Server: up}, true},
		{[]raft.ServerID{self, old}, replica.Change{Op: raft.AddNonvoter, Server: up}, false},
		{[]raft.ServerID{self, old}, replica.Change{Op: raft.AddVoter, Server: up}, true},
	} {
		var have []raft.Server
		for _, id := range c.have {
			have = append(have, raft.Server{ID: id})
		}
		if c.c.Op != raft.RemoveServer {
			have = append(have, raft.Server{ID: c.c.Server, Suffrage: raft.Nonvoter})
		}
		if err := b.keepsMajority(t.Context(), fakeLeader{m, 1, 0}, have, c.c); (err == nil) != c.ok {
			t.Errorf("%v, %s: %v, want it to be possible: %v", c.have, c.c, err, c.ok)
		}
	}
}

// Servers that are reachable and have caught up come first, then the order of the map decides.
func TestHeirs(t *testing.T) {
	const shard, last = 1, 1000
	for _, c := range []struct {
		name      string
		n2, n3    fakeNode
		reachable string
		want      string
	}{
		{"n3 is reachable", fakeNode{commit: last}, fakeNode{commit: last}, "n3", "n3 n2"},
		{"n2 is reachable", fakeNode{commit: last}, fakeNode{commit: last}, "n2", "n2 n3"},
		{"n3 is reachable, but behind", fakeNode{commit: last}, fakeNode{}, "n3", "n3 n2"},
		{"n2 is behind", fakeNode{}, fakeNode{commit: last}, "n2 n3", "n3 n2"},
		{"n3 is behind", fakeNode{commit: last}, fakeNode{}, "n2 n3", "n2 n3"},
		{"n2 is damaged", fakeNode{commit: last, damaged: true}, fakeNode{}, "n2", "n3 n2"},
		{"n2 is dead", fakeNode{dead: true}, fakeNode{}, "", "n3"},
		{"both are dead", fakeNode{dead: true}, fakeNode{dead: true}, "", ""},
	} {
		b, m := newBalancer(t, fakeNodes{"n2": &c.n2, "n3": &c.n3})
		b.Stop()
		unreachable := map[raft.ServerID]error{serverOf(m, "n2"): errNotAsked, serverOf(m, "n3"): errNotAsked}
		for id := range strings.FieldsSeq(c.reachable) {
			delete(unreachable, serverOf(m, sharding.NodeID(id)))
		}
		var got []string
		for _, id := range b.urgentTargets(t.Context(), fakeLeader{m, shard, last}, unreachable) {
			got = append(got, string(datadir.NodeOf(id)))
		}
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestAPausedLeaderKeepsAShardThatNoOtherVoterCanServe(t *testing.T) {
	slow := health.View{Version: 1}.With("n2", health.Node{Slow: health.Slowness{Cause: health.Disk}})
	for _, view := range []health.View{{}, slow} {
		for _, lag := range []uint64{0, 500} {
			b, m := newBalancerWith(t, fakeNodes{"n2": {passive: true}, "n3": {damaged: true}}, view)
			if got := b.urgentTargets(t.Context(), fakeLeader{m, 1, lag}, nil); len(got) > 0 {
				t.Errorf("%d entries behind, with %v: got the successors %q, want none", lag, view, got)
			}
		}
	}
}

func TestAFailedEvacuationIsRetriedAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := newBalancer(t, nil)
		var failing, waiting int
		for range 20 {
			b.attemptEvacuations(map[sharding.Shard]func() bool{
				1: func() bool { failing++; return true },
				2: func() bool { waiting++; return false },
			})
			time.Sleep(transferPause / 10)
		}
		if failing != 2 || waiting != 20 {
			t.Errorf("got %d failed attempts and %d others, want 2 and 20", failing, waiting)
		}
	})
}

var downN2 = health.View{Version: 1}.With("n2", health.Node{Down: health.Outage{Since: time.Unix(1, 0)}})

func TestANodeInACrashLoopIsUnfitToLead(t *testing.T) {
	b, m := newBalancerWith(t, fakeNodes{"n2": {}}, downN2)
	if got := b.fitness(m, serverOf(m, "n2"), 1); got != excluded {
		t.Errorf("got the fitness %d, want %d", got, excluded)
	}
}

func TestAMoveDoesNotWaitForAReplacementThatIsDown(t *testing.T) {
	b, m := newBalancerWith(t, nil, downN2)
	for _, c := range []struct {
		stays, adding, voter sharding.NodeID
		wanted               bool
	}{{"n2", "n3", "n1", false}, {"n2", "n3", "n2", true}, {"n2", "", "n1", true}, {"n3", "n2", "n1", true}} {
		g := &sharding.Group{Replicas: []sharding.NodeID{"n1", c.stays}, Adding: c.adding, Removing: "n1"}
		if got := b.attainableServers(m, g, []raft.ServerID{serverOf(m, c.voter)}); slices.Contains(got, serverOf(m, "n2")) != c.wanted {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// A shard that was just split off another one stays where it is until the map has it, unless its node stops.
func TestLeadersOfAShardThatTheMapLacks(t *testing.T) {
	const shard = 9
	b, m := newBalancer(t, fakeNodes{"n2": {}, "n3": {dead: true}})
	voters := []raft.ServerID{serverOf(m, "n1"), serverOf(m, "n2"), serverOf(m, "n3")}
	if id, ok := preferredLeaders(m, m.Succession(), health.View{})[shard]; ok {
		t.Errorf("%s should lead it, want nobody", id)
	}
	if got := b.urgentTargets(t.Context(), fakeLeader{m, shard, 0}, nil); !slices.Equal(got, voters[1:2]) {
		t.Errorf("got the successors %q, want n2", got)
	}
}

func TestANodeThatStopsIsNotChosen(t *testing.T) {
	b, _ := newBalancer(t, nil)
	b.Stop()
	if _, err := b.ServeReach(t.Context(), appendNodeIDs(nil, nil)); err == nil || !strings.Contains(err.Error(), "the node is stopping") {
		t.Errorf("it answers %v", err)
	}
}

func TestNodeIDs(t *testing.T) {
	want := []sharding.NodeID{"n1", "n20"}
	b := appendNodeIDs(nil, want)
	if got := string(b); got != "\x01\x02\x02n1\x03n20" {
		t.Errorf("encoded as %q", got)
	}
	if got, err := decodeNodeIDs(b); err != nil || !slices.Equal(got, want) {
		t.Errorf("decoded as %v, %v", got, err)
	}
}

func FuzzNodeIDs(f *testing.F) {
	f.Add(appendNodeIDs(nil, []sharding.NodeID{"n1", "n2"}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if ids, err := decodeNodeIDs(b); err == nil {
			if again, err := decodeNodeIDs(appendNodeIDs(nil, ids)); err != nil || !slices.Equal(again, ids) {
				t.Errorf("nodes %q became %q, %v", ids, again, err)
			}
		}
	})
}
