package replica

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// If a log was lost while its votes remain, it must not be treated as a new one. A crash between
// the two writes of a new log must not disable the replica forever.
func TestLogAndVotesBelongTogether(t *testing.T) {
	t.Parallel()
	s := newSet(t)
	g := sharding.Group{Shard: 77, Generation: 1, Replicas: []sharding.NodeID{"n1"}}
	fresh := func() *Replica {
		data, err := s.cfg.Store.Data(g.Shard)
		testkit.Must(t, err)
		return s.lone(&g, data)
	}
	r := fresh()
	testkit.Must(t, r.votes.SetUint64(datadir.CurrentTerm, 3))
	testkit.Must(t, r.Open())
	if bad := r.condition().logDamage; bad == nil || !strings.Contains(bad.Error(), "the log is lost") {
		t.Errorf("votes without a log: %v", bad)
	}
	g.Shard = 78
	r = fresh()
	testkit.Must(t, errors.Join(r.prepareVotingStatus(), r.prepareLog()))
	r = fresh()
	testkit.Must(t, r.logs.DeleteRange(1, 1)) // as if only the term had been written
	if err := errors.Join(r.prepareVotingStatus(), r.prepareLog()); !errors.Is(err, datadir.ErrQuarantined) {
		t.Errorf("a log that lost its only entry: %v", err)
	}
	g.Shard = 79
	r = fresh()
	r.servers.Servers = r.servers.Servers[:1]
	testkit.Must(t, r.logs.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(r.servers)}))
	testkit.Must(t, r.Open()) // as if only the log had been written
	awaitLeads(t, r)
	testkit.Must(t, r.Close())
}

// brokenMachine applies nothing, like a machine whose disk failed.
type brokenMachine struct{ asked chan struct{} }

func (m brokenMachine) Apply(entries []fsm.Entry) []fsm.Result {
	results := make([]fsm.Result, len(entries))
	for i, e := range entries {
		results[i].Err = fsm.ErrClosed
		if kind, _, err := codec.Header(e.Command); err == nil && kind == codec.KindLead {
			select {
			case m.asked <- struct{}{}:
			default:
			}
		}
	}
	return results
}

func (brokenMachine) Position() fsm.Position             { return fsm.Position{} }
func (brokenMachine) Damage() error                      { return nil }
func (brokenMachine) Required() uint64                   { return 0 }
func (brokenMachine) Require(uint64)                     {}
func (brokenMachine) Verify(context.Context) error       { return nil }
func (brokenMachine) Time() uint64                       { return 0 }
func (brokenMachine) Stream() (*fsm.Stream, error)       { return nil, fsm.ErrClosed }
func (brokenMachine) Wait(context.Context, uint64) error { return nil }
func (brokenMachine) Hash(context.Context) (fsm.StateHash, error) {
	return fsm.StateHash{}, fsm.ErrClosed
}

func (brokenMachine) HashAt(context.Context, uint64, time.Duration) (fsm.StateHash, error) {
	return fsm.StateHash{}, fsm.ErrClosed
}

// A leader whose machine fails must neither fill the log with announcements nor prevent the replica
// from being closed.
func TestLeaderWithABrokenMachine(t *testing.T) {
	t.Parallel()
	s := newSet(t)
	m := brokenMachine{make(chan struct{})}
	g := sharding.Group{Shard: 80, Generation: 1, Replicas: []sharding.NodeID{"n1"}}
	r := s.lone(&g, m)
	testkit.Must(t, r.Open())
	<-m.asked
	start := time.Now()
	const times = 5
	for range times {
		<-m.asked
	}
	if took := time.Since(start); took < (times-1)*announceRetry {
		t.Errorf("%d announcements in %v, want %v between two", times, took, announceRetry)
	}
	testkit.Must(t, r.Close())
}

// A replica whose log has lost data takes no part in its group.
func TestReplicasThatLostSomethingAreQuarantined(t *testing.T) {
	t.Parallel()
	_, r := alone(t)
	for _, c := range []struct {
		name  string
		spoil func()
		want  string
	}{
		{"the state and the log are behind the snapshot", func() {
			testkit.Must(t, r.votes.Set(datadir.KeySnapshot, (&datadir.SnapshotNote{Index: 5, Term: 1, State: 5}).Append(nil)))
		}, "the log lost entries"},
		{"the log ends before the snapshot that was taken from it", func() {
			r.data.Apply([]fsm.Entry{{Index: 5, Term: 1}})
		}, "the snapshot taken from it at 5"},
		{"a gap between snapshot and log", func() {
			testkit.Must(t, r.votes.Set(datadir.KeySnapshot, nil))
			testkit.Must(t, r.logs.StoreLog(&raft.Log{Index: 7, Term: 1, Type: raft.LogNoop}))
		}, "the log begins at entry 7"},
		{"the log ends before what was applied", func() {
			testkit.Must(t, r.logs.DeleteRange(7, 7))
		}, "the log ends at entry 0"},
	} {
		c.spoil()
		testkit.Must(t, r.Open())
		s := r.Status()
		if s.Role != "quarantined" || !strings.Contains(s.Reason, c.want) || r.raft.Load() != nil {
			t.Errorf("%s: role %s, reason %q, want quarantined and %q", c.name, s.Role, s.Reason, c.want)
		}
	}
}

// Shard time continues from the machine's time, by the monotonic clock.
func TestShardTime(t *testing.T) {
	t.Parallel()
	_, r := alone(t)
	if got := datadir.ReadStamp(r.stamp()); got != 0 {
		t.Errorf("a stamp of %d before anything was applied, want 0", got)
	}
	r.data.Apply([]fsm.Entry{{Index: 1, Term: 1, Time: 5000, Command: codec.AppendLead(nil, 0, 10)}})
	if got := datadir.ReadStamp(r.stamp()); got != 5000 {
		t.Errorf("a stamp of %d without a clock, want the machine's 5000", got)
	}
	_, r = alone(t)
	testkit.Must(t, r.Open())
	awaitLeads(t, r)
	r.clock.Store(&shardClock{term: r.State().Term, base: 5000, at: r.cfg.Uptime.Now() - 3*time.Second})
	if got := datadir.ReadStamp(r.stamp()); got < 8000 || got > 8000+uint64(time.Hour.Milliseconds()) {
		t.Errorf("a stamp of %d three seconds after 5000, want 8000 or a little more", got)
	}
	testkit.Must(t, r.Close())
	if got := datadir.ReadStamp([]byte("short")); got != 0 {
		t.Errorf("a stamp of %d from garbage, want 0", got)
	}
}

// A replica that leads again must not stamp entries by the clock of its earlier term, not even right
// after the election: shard time would jump, and keys would expire early. Nor may the time jump because
// it has never heard from another leader.
func TestClockOfAnEarlierTermIsNotUsed(t *testing.T) {
	t.Parallel()
	s := newSet(t)
	data, err := s.cfg.Store.Data(81)
	testkit.Must(t, err)
	r := s.lone(&sharding.Group{Shard: 81, Generation: 1, Replicas: []sharding.NodeID{"n1"}}, data)
	testkit.Must(t, r.Open())
	awaitLeads(t, r)
	r.clock.Store(&shardClock{term: r.raft.Load().CurrentTerm() - 1, at: r.cfg.Uptime.Now() - 24*time.Hour})
	if got := datadir.ReadStamp(r.stamp()); got > uint64(time.Hour.Milliseconds()) {
		t.Errorf("a stamp of %d ms in a shard that has just begun", got)
	}
	testkit.Must(t, r.Close())
}
