package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// wantVotingStatus checks the recorded voting status of a shard.
func wantVotingStatus(t *testing.T, set *Set, s sharding.Shard, want datadir.VotingStatus) {
	t.Helper()
	got, err := datadir.ReadVotingStatus(set.cfg.Votes.Shard(uint32(s)))
	testkit.Must(t, err)
	if got != want {
		t.Errorf("shard %d: voting status %d, want %d", s, got, want)
	}
}

// A dropped replica keeps its term and vote, and starts as a joining replica when it returns, even if the
// drop was interrupted.
func TestDroppedReplicaComesBack(t *testing.T) {
	t.Parallel()
	set := newSet(t)
	const s = sharding.Shard(77)
	g := sharding.Group{Shard: s, Generation: 1, Replicas: []sharding.NodeID{"n1"}}
	data, err := set.cfg.Store.Data(s)
	testkit.Must(t, err)
	r := set.lone(&g, data)
	testkit.Must(t, r.Open())
	awaitLeads(t, r)
	wantVotingStatus(t, set, s, datadir.VotingFull)
	testkit.Must(t, r.Close())
	term, err := r.votes.GetUint64(datadir.CurrentTerm)
	testkit.Must(t, err)
	testkit.Must(t, set.drop(s))
	wantVotingStatus(t, set, s, datadir.VotingJoining)

	comeBack := func() {
		data, err := set.cfg.Store.Data(s)
		testkit.Must(t, err)
		if at := data.Position().Index; at != 0 {
			t.Errorf("the state is at entry %d", at)
		}
		r := set.lone(&g, data) // it was a founder of the group
		testkit.Must(t, r.Open())
		if last, err := r.logs.LastIndex(); err != nil || last != 0 {
			t.Errorf("the log ends at %d, %v: want none", last, err)
		}
		if got, err := r.votes.GetUint64(datadir.CurrentTerm); err != nil || got < term {
			t.Errorf("term %d, %v: it has promised %d", got, err, term)
		}
		if !r.condition().joining || r.raft.Load().ReloadableConfig().ElectionTimeout != 10*365*24*time.Hour {
			t.Error("it is not joining")
		}
		stayedOut := set.Net.Stats().DroppedAbstained
		r.trans.Load().Campaign(r.State().Term)
		if set.Net.Stats().DroppedAbstained != stayedOut+1 {
			t.Error("it takes part in elections")
		}
		testkit.Must(t, r.Close())
	}
	comeBack()

	// After a crash that interrupted a drop, the next open finishes it, whatever is left.
	for _, left := range []string{"state and log", "log", "nothing"} {
		data, err := set.cfg.Store.Data(s)
		testkit.Must(t, err)
		data.Apply([]fsm.Entry{{Index: 3, Term: 1}})
		log := set.cfg.Logs.Shard(uint32(s))
		testkit.Must(t, log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}))
		testkit.Must(t, datadir.VotingLeaving.Record(r.votes))
		if left != "state and log" {
			testkit.Must(t, set.cfg.Store.Drop(s))
		}
		if left == "nothing" {
			testkit.Must(t, log.Drop())
		}
		testkit.Must(t, set.open(&g))
		wantVotingStatus(t, set, s, datadir.VotingJoining)
		testkit.Must(t, set.remove(s))
		comeBack()
	}
}

// Only a replica that has never written anything is joining, not one that has lost its log.
func TestWhichReplicasAreJoining(t *testing.T) {
	t.Parallel()
	set := newSet(t)
	s := sharding.Shard(80)
	fresh := func() *Replica {
		s++
		data, err := set.cfg.Store.Data(s)
		testkit.Must(t, err)
		return set.newReplica(&sharding.Group{Shard: s, Generation: 5}, data) // not a founder
	}
	r := fresh()
	testkit.Must(t, errors.Join(r.prepareVotingStatus(), r.prepareLog()))
	if !r.condition().joining {
		t.Error("an empty replica is not joining")
	}
	testkit.Must(t, errors.Join(r.prepareVotingStatus(), r.prepareLog())) // and again after a restart
	if !r.condition().joining {
		t.Error("a replica is no longer joining after a restart")
	}
	r = fresh()
	testkit.Must(t, r.votes.SetUint64(datadir.CurrentTerm, 4))
	if err := errors.Join(r.prepareVotingStatus(), r.prepareLog()); r.condition().joining || !errors.Is(err, datadir.ErrQuarantined) {
		t.Errorf("one that has a term and no log: joining %v, %v", r.condition().joining, err)
	}
	r = fresh()
	testkit.Must(t, errors.Join(r.prepareVotingStatus(), datadir.VotingFull.Record(r.votes), r.votes.SetUint64(datadir.CurrentTerm, 4)))
	if err := errors.Join(r.prepareVotingStatus(), r.prepareLog()); r.condition().joining || !errors.Is(err, datadir.ErrQuarantined) {
		t.Errorf("one that was full and has lost its log: joining %v, %v", r.condition().joining, err)
	}
}

// A replica that was closed to be dropped is opened again if a map that is confirmed after that
// places it on this node.
func TestSurplusReplicaThatIsPlacedHereAgain(t *testing.T) {
	t.Parallel()
	set := newSet(t)
	const s = sharding.Shard(1)
	m := set.cfg.Peers.Map()
	testkit.Must(t, set.OpenPlaced(m))
	before := set.Get(s)
	awaitLeads(t, before)
	outdated := *m
	outdated.Nodes = []sharding.Node{{ID: "n2", Storage: 2}}
	if some, err := set.HasSurplus(m); some || err != nil {
		t.Errorf("got surplus %v, %v, want none: the map places all here", some, err)
	}
	if some, err := set.HasSurplus(&outdated); !some || err != nil {
		t.Errorf("got surplus %v, %v, want some", some, err)
	}
	if done, err := set.DropSurplus(t.Context(), &outdated); !done || err != nil {
		t.Errorf("got %v, %v, want that it is done", done, err)
	}
	if r := set.Get(s); r == nil || r == before || before.raft.Load() != nil {
		t.Errorf("the replica was not closed and opened again: %p, %p before", r, before)
	}
	wantVotingStatus(t, set, s, datadir.VotingFull)
	set.cfg.Peers.(*fakePeers).m.Store(&outdated)
	if done, err := set.DropSurplus(t.Context(), &outdated); !done || err != nil || len(set.All()) > 0 {
		t.Errorf("got %v, %v and %d replicas, want that all are dropped", done, err, len(set.All()))
	}
	wantVotingStatus(t, set, s, datadir.VotingJoining)
}

// A state without a log is surplus, too.
func TestSurplusWithoutALog(t *testing.T) {
	t.Parallel()
	set, r := alone(t)
	r.data.Apply([]fsm.Entry{{Index: 3, Term: 1}})
	if here, err := set.local(); err != nil || !slices.Equal(here, []sharding.Shard{77}) {
		t.Errorf("got %v, %v, want shard 77", here, err)
	}
}

// A follower learns of commits one message later than its leader. Under steady writes it never has
// all entries, but it reaches the index that a joining replica has to reach.
func TestAJoiningReplicaQualifiesUnderSteadyWrites(t *testing.T) {
	t.Parallel()
	l := underLeader(t)
	last := entryID{1, 1}
	for _, want := range []bool{false, true, true} {
		if resp := l.appendCommitted(2, last, 1, last.index); !resp.Success {
			t.Fatalf("after entry %d: %+v", last.index, resp)
		}
		last = entryID{last.index + 1, 2}
		l.peers.committed.Store(last.index)
		if got := l.r.qualifies(t.Context(), l.r.raft.Load()); got != want {
			t.Errorf("with %d entries committed, of which it knows all but one, the replica qualifies: %v, want %v", last.index, got, want)
		}
	}
}
