package replica

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/raftnet"
)

// changingGroup is a shard on three of four nodes, whose configuration a test changes step by step.
type changingGroup struct {
	*simCluster
	first, stale, removed, added *simNode // first leads; stale and removed are the other voters
}

func inChangingGroup(t *testing.T, test func(t *testing.T, g *changingGroup)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 4)
		defer c.stop()
		g := &changingGroup{simCluster: c, added: c.spare(parentShard)}
		first, others := c.others()
		others = slices.DeleteFunc(others, func(n *simNode) bool { return n == g.added })
		g.first = first
		g.stale = others[0]
		g.removed = others[1]
		testkit.Must(t, g.added.set.open(c.m.Load().Group(parentShard)))
		test(t, g)
	})
}

func (n *simNode) replica() *Replica { return n.set.Get(parentShard) }

// commit makes a configuration change on the leader.
func (g *changingGroup) commit(op raft.ConfigurationChangeCommand, n *simNode) {
	g.t.Helper()
	leader := g.leader(parentShard)
	testkit.Must(g.t, leader.change(g.t.Context(), leader.raft.Load(), Change{op, n.Self().Server}))
	if op == raft.AddNonvoter {
		g.caughtUp(n.set, parentShard)
	}
}

// missMove moves the shard while the stale voter is away, from a step on. Then the leader fails, and the
// stale voter returns.
func (g *changingGroup) missMove(from raft.ConfigurationChangeCommand) {
	g.t.Helper()
	for _, op := range []raft.ConfigurationChangeCommand{raft.AddNonvoter, raft.AddVoter} {
		if op == from {
			g.connect(g.stale, false)
		}
		g.commit(op, g.added)
	}
	g.commit(raft.RemoveServer, g.removed)
	g.connect(g.removed, false)
	g.connect(g.first, false)
	g.connect(g.stale, true)
}

// A voter that has missed a move votes for the new replica, although it knows it as a non-voter or not at all.
func TestStaleVoterElectsTheNewReplica(t *testing.T) {
	for _, missed := range []raft.ConfigurationChangeCommand{raft.AddNonvoter, raft.AddVoter} {
		t.Run(missed.String(), func(t *testing.T) {
			inChangingGroup(t, func(_ *testing.T, g *changingGroup) {
				g.missMove(missed)
				g.leader(parentShard)
			})
		})
	}
}

// A voter that has missed its own promotion votes, too.
func TestVoterThatMissedItsPromotionVotes(t *testing.T) {
	inChangingGroup(t, func(_ *testing.T, g *changingGroup) {
		g.commit(raft.AddNonvoter, g.added)
		g.connect(g.added, false)
		g.commit(raft.AddVoter, g.added)
		g.commit(raft.RemoveServer, g.removed)
		g.connect(g.removed, false)
		g.connect(g.first, false)
		g.connect(g.added, true)
		g.leader(parentShard)
	})
}

// The new replica wins the election that follows the exit of a leader's process as soon as the stale voter's
// promise has ended, and not earlier.
func TestStaleVoterKeepsItsPromise(t *testing.T) {
	inChangingGroup(t, func(t *testing.T, g *changingGroup) {
		time.Sleep(raftnet.PromiseTime) // until the initial promises have ended
		g.missMove(raft.AddNonvoter)
		term, began := g.added.replica().State().Term, time.Now()
		if got := g.stale.set.CheckTerm(readindex.TermCheck{Shard: parentShard, Term: term, Promise: true}); got != readindex.Promised {
			t.Fatalf("got answer %v, want a promise", got)
		}
		g.added.replica().CampaignInOrder(term, 0)
		g.leader(parentShard)
		if took := time.Since(began); took < raftnet.PromiseTime || took > raftnet.PromiseTime+successionDelay {
			t.Errorf("the election took %v, want %v", took, raftnet.PromiseTime)
		}
	})
}

// A leader fails while it removes a voter, and has reached only that voter. The others still need its vote.
func TestInterruptedRemoval(t *testing.T) {
	inChangingGroup(t, func(_ *testing.T, g *changingGroup) {
		g.commit(raft.AddNonvoter, g.added)
		g.commit(raft.AddVoter, g.added)
		synctest.Wait()
		g.connect(g.stale, false)
		g.connect(g.added, false)
		g.first.replica().raft.Load().RemoveServer(g.removed.Self().Server, 0, 0)
		time.Sleep(commitTimeout)
		g.connect(g.first, false)
		g.connect(g.stale, true)
		g.connect(g.added, true)
		g.leader(parentShard)
	})
}

// A removed server that still counts itself as a voter changes nobody's term, with or without a pre-vote.
func TestRemovedServerDisruptsNothing(t *testing.T) {
	inChangingGroup(t, func(t *testing.T, g *changingGroup) {
		g.commit(raft.AddNonvoter, g.added)
		g.commit(raft.AddVoter, g.added)
		g.connect(g.removed, false)
		g.commit(raft.RemoveServer, g.removed)
		term := g.first.replica().State().Term
		g.connect(g.removed, true)
		for range 3 {
			time.Sleep(3 * time.Second)
			g.removed.replica().trans.Load().Campaign()
		}
		time.Sleep(time.Second)
		for _, n := range []*simNode{g.first, g.stale, g.added} {
			if r := n.replica(); r.State().Term != term || r.Leader() != g.first.self.ID {
				t.Errorf("%s follows %q in term %d, want %s in term %d", n.self.ID, r.Leader(), r.State().Term, g.first.self.ID, term)
			}
		}
	})
}

// A node that has joined later loses its map in a crash. It opens its replica of the meta group if that
// votes, because the group may need the vote before anybody has a map that places the replica there.
func TestMetaReplicaOpensWithoutAMap(t *testing.T) {
	t.Parallel()
	founding := &datadir.Founding{Cluster: 1, Nodes: []sharding.Node{{ID: "n2", Storage: 2, Addr: "h:2"}}, Shards: 1, Replicas: 1}
	first, err := founding.FirstMap()
	testkit.Must(t, err)
	s := newSet(t)
	s.cfg.Peers.(*fakePeers).m.Store(nil)
	s.firstMap = founding.FirstMap
	opens := func(when string, want bool) {
		t.Helper()
		testkit.Must(t, s.OpenMeta(first))
		if r := s.Get(sharding.Meta); (r != nil && r.raft.Load() != nil) != want {
			t.Errorf("%s: want the replica open: %t", when, want)
		}
		testkit.Must(t, s.remove(sharding.Meta))
	}
	opens("without a replica", false)
	votes := s.cfg.Votes.Shard(uint32(sharding.Meta))
	testkit.Must(t, s.cfg.Logs.Shard(uint32(sharding.Meta)).StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}))
	testkit.Must(t, errors.Join(votes.SetUint64(datadir.CurrentTerm, 1), datadir.VotingFull.Record(votes)))
	opens("with a replica that votes", true)
	testkit.Must(t, s.drop(sharding.Meta))
	opens("after a drop", false)
}
