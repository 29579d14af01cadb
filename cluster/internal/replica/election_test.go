package replica_test

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/readindex"
	"github.com/manykv/manykv/cluster/internal/replica"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/nodesim"
	"github.com/manykv/manykv/transport/raftnet"
)

// changingGroup is a shard on three of four nodes, whose configuration a test changes step by step.
type changingGroup struct {
	*probedCluster
	first, stale, removed, added *probedNode // first leads; stale and removed are the other voters
}

func inChangingGroup(t *testing.T, test func(t *testing.T, g *changingGroup)) {
	t.Helper()
	inSimWith(t, nodesim.Config{Nodes: 4}, func(t *testing.T, c *probedCluster) {
		c.stepsHeld.Store(true)
		g := &changingGroup{probedCluster: c, added: c.spare(parentShard)}
		first, others := c.others()
		others = slices.DeleteFunc(others, func(n *probedNode) bool { return n == g.added })
		g.first = first
		g.stale = others[0]
		g.removed = others[1]
		testkit.Must(t, g.added.set.Open(c.newestMap().Group(parentShard)))
		test(t, g)
	})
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
	testkit.Slow(t)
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
		term, began := g.added.parent().State().Term, time.Now()
		if got := g.stale.set.CheckTerm(readindex.TermCheck{Shard: parentShard, Term: term, Promise: true}); got != readindex.Promised {
			t.Fatalf("got answer %v, want a promise", got)
		}
		g.added.parent().CampaignInOrder(term, 0)
		g.leader(parentShard)
		if took := time.Since(began); took < raftnet.PromiseTime || took > raftnet.PromiseTime+replica.SuccessionDelay {
			t.Errorf("the election took %v, want %v", took, raftnet.PromiseTime)
		}
	})
}

// A leader fails while it removes a voter, and has reached only that voter. The others still need its vote.
func TestInterruptedRemoval(t *testing.T) {
	inChangingGroup(t, func(_ *testing.T, g *changingGroup) {
		g.commit(raft.AddNonvoter, g.added)
		g.commit(raft.AddVoter, g.added)
		time.Sleep(simMoment)
		g.connect(g.stale, false)
		g.connect(g.added, false)
		g.first.parent().Raft().RemoveServer(g.removed.server(), 0, 0)
		time.Sleep(replica.CommitTimeout)
		g.connect(g.first, false)
		g.connect(g.stale, true)
		g.connect(g.added, true)
		g.leader(parentShard)
	})
}

// A removed server that still counts itself as a voter changes nobody's term, with or without a pre-vote.
func TestRemovedServerDisruptsNothing(t *testing.T) {
	testkit.Slow(t)
	inChangingGroup(t, func(t *testing.T, g *changingGroup) {
		g.commit(raft.AddNonvoter, g.added)
		g.commit(raft.AddVoter, g.added)
		g.connect(g.removed, false)
		g.commit(raft.RemoveServer, g.removed)
		term := g.first.parent().State().Term
		g.connect(g.removed, true)
		for range 3 {
			time.Sleep(3 * time.Second)
			g.removed.parent().Campaign()
		}
		time.Sleep(time.Second)
		for _, n := range []*probedNode{g.first, g.stale, g.added} {
			if r := n.parent(); r.State().Term != term || r.Leader() != g.first.id {
				t.Errorf("%s follows %q in term %d, want %s in term %d", n.id, r.Leader(), r.State().Term, g.first.id, term)
			}
		}
	})
}
